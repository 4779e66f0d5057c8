// For the scenarios, which kubernetes.test.ts and systemd.test.ts start inside their namespaces.
import { defineConfig } from "vitest/config";

const RUN_MS_MAX = 1_700_000;

export default defineConfig({
  cacheDir: "../../node_modules/.vite",
  test: {
    root: import.meta.dirname,
    include: ["*/*.scenario.ts"],
    reporters: ["verbose"],
    disableConsoleIntercept: true,
    testTimeout: RUN_MS_MAX,
    hookTimeout: RUN_MS_MAX,
    expect: { poll: { timeout: 300_000, interval: 500 } },
  },
});
