// Adds the first nodes of a simulated cluster: A at port 5001, B at 5002, and so on.
import { expect } from "vitest";
import type { World } from "./world.ts";

/** The nodes have to run already. */
export function addMembers(world: World, count: number): void {
  for (let index = 0; index < count; index++) {
    const node = String.fromCharCode(65 + index);
    const answer = world.ask({ op: "addnode", node, address: `127.0.0.1:${5001 + index}` });
    expect(answer).toMatchObject({ status: "ok", phase: "done" });
  }
}
