// C22 for `connect` and for a shared store. The simulator has the operations on a cluster.
import { connect as dial } from "node:net";
import { once } from "node:events";
import { expect, onTestFinished, test } from "vitest";
import { connect, type KvClient, KvError } from "../../../../shared/client/client.ts";
import type { Attachment, GuestLink } from "../../../../shared/client/connection/attachment.ts";
import { openWith } from "../../../../shared/client/embedded/open.ts";
import { pauseTimeInStalls } from "../../../support/fake-time.ts";
import { FakeServer } from "../fake-server.ts";

/** A call with this timeout ends after a default deadline that is not postponed. */
const LONGER = { timeoutMs: 2_300 };

async function startServer(): Promise<FakeServer> {
  pauseTimeInStalls();
  const server = await FakeServer.start();
  onTestFinished(() => server.stop());
  return server;
}

/** Opens a store whose holder is the server. */
function openAsGuest({ port }: FakeServer, hasHolder: () => boolean): Promise<KvClient> {
  const refuse = (): never => {
    throw new KvError("NODE_UNREACHABLE", "the holder does not answer");
  };
  const reach = async (): Promise<GuestLink> => {
    if (!hasHolder()) refuse();
    const transport = dial(port, "127.0.0.1");
    await once(transport, "connect");
    return { transport, holder: { pid: 1, isLeaving: false, beforeLeaving: new Set() } };
  };
  const attachment: Attachment = { directory: "data", reach, dial: refuse, release: async () => {} };
  return openWith(async () => attachment, "data", { shared: true });
}

test("only without a timeout, connect waits for a standby that takes over", async () => {
  const server = await startServer();
  server.hello["role"] = "standby";
  const connecting = connect(server.address);
  await expect(connect(server.address, LONGER)).rejects.toThrow("searched for 2300 ms");
  server.hello["role"] = "leader";
  await (await connecting).close();
});

test("only without a timeout, a put waits for the next holder of a shared store", async () => {
  const server = await startServer();
  let hasHolder = true;
  await using kv = await openAsGuest(server, () => hasHolder);
  hasHolder = false;
  server.cutAll();
  const written = kv.put("a", "1");
  await expect(kv.put("b", "1", LONGER)).rejects.toThrow("no leader found");
  hasHolder = true;
  await written;
});

test("puts do not wait longer for a blocked holder, also after the client has left its session", async () => {
  const server = await startServer();
  let hasHolder = true;
  await using kv = await openAsGuest(server, () => hasHolder);
  hasHolder = false;
  server.script = () => {};
  for (const key of ["first", "second"]) {
    const ended = [kv.put(key, "1").catch(() => "default"), kv.put("b", "1", LONGER).catch(() => "longer")];
    expect(await Promise.race(ended)).toBe("default");
  }
});
