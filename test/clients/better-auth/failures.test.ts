// Which errors make the adapter run a transaction again. After an unknown outcome, another run could
// apply it twice.
import { describe, expect, test, vi } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { type ErrorCode, ERRORS, KvError } from "../../../shared/errors.ts";
import { kv } from "../../shared/client/collections/users.ts";
import { PATIENT } from "../../support/patient.ts";
import { startCluster } from "../../support/test-cluster.ts";
import { HAS_PACKAGES } from "../packages.ts";
import { Application } from "./application.ts";
import { useAuthStore } from "./store.ts";

useAuthStore();

const createOne = (app: Application, identifier: string): Promise<unknown> =>
  app.create("verification", { identifier, value: "v", expiresAt: new Date("2999") });

describe.skipIf(!HAS_PACKAGES)("a transaction", () => {
  test("that is committed, but ends with an error, reports it and is not applied again", async () => {
    const app = await Application.start(kv);
    const transaction = kv.transaction.bind(kv);
    // NOT_READY comes from the function, before any commit.
    for (const code of Object.keys(ERRORS).filter((name) => name !== "NOT_READY") as ErrorCode[]) {
      using _ = vi.spyOn(kv, "transaction").mockImplementationOnce(async (work, options) => {
        await transaction(work, options);
        throw new KvError(code, "planted");
      });
      const end = await app.adapter
        .transaction((adapter) => adapter.create({ model: "verification", data: { identifier: code, value: "v" } }))
        .catch((error: unknown) => error);
      expect.soft([end, await app.count("verification", { identifier: code })]).toMatchObject([{ code }, 1]);
    }
  });

  test("of a closed client is refused after one attempt", async () => {
    await using cluster = await startCluster({ nodes: 1 });
    const client = await connect(cluster.addresses, PATIENT);
    const app = await Application.start(client);
    await createOne(app, "before");
    await client.close();
    // Without this guard, a loop would block the event loop, and the test would never end.
    const transaction = client.transaction.bind(client);
    using spy = vi.spyOn(client, "transaction").mockRejectedValue(new Error("a second attempt"));
    spy.mockImplementationOnce(transaction);
    await expect(createOne(app, "after")).rejects.toMatchObject({ code: "SHUTTING_DOWN" });
  });
});
