// Runs native.ts alone. The configuration and the setup of the other tests assume Linux.
import { defineConfig } from "vitest/config";

export default defineConfig({
  test: {
    include: ["test/systems/native.ts"],
    testTimeout: 600_000,
    hookTimeout: 600_000,
  },
});
