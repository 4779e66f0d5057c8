// The cost of a request does not grow with the number of users.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { open } from "../../../coordinator/embedded/embedded.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { ANY } from "../../shared/client/collections/users.ts";
import { processCpuMs } from "../../support/cpu-time.ts";
import { longTest } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { HAS_PACKAGES } from "../packages.ts";
import { Application, credentials, PASSWORD } from "./application.ts";

type Measure = <Result>(flow: string, run: () => Promise<Result>) => Promise<Result>;

const unmeasured: Measure = (_flow, run) => run();

async function useFlows(app: Application, name: string, measure: Measure): Promise<void> {
  const body = credentials(name);
  const guest = await measure("sign-up", () => app.signUp(`guest-${name}`));
  await measure("sign-up", () => app.signUp(name));
  const { id, headers } = await measure("sign-in", () => app.signIn(name));
  await measure("sessions", async () => {
    expect(await app.userOf({ headers })).toMatchObject({ id });
    await app.call("listSessions", { headers });
    await app.call("revokeOtherSessions", { headers });
  });
  await measure("reset", async () => {
    await app.call("requestPasswordReset", { body });
    await app.call("resetPassword", { body: { token: app.mails.at(-1), newPassword: PASSWORD } });
  });
  await measure("magic link", async () => {
    await app.call("signInMagicLink", { body: credentials(`magic-${name}`) });
    await app.call("magicLinkVerify", { query: { token: app.mails.at(-1) } });
  });
  await measure("organization", async () => {
    const { id: organizationId } = await app.call("createOrganization", { body: { name, slug: name }, headers });
    const invited = { email: `guest-${name}@example.org`, role: "member", organizationId };
    const { id: invitationId } = await app.call("createInvitation", { body: invited, headers });
    await app.call("acceptInvitation", { body: { invitationId }, headers: guest.headers });
    for (const endpoint of ["getFullOrganization", "listMembers", "listOrganizations"])
      await app.call(endpoint, { query: { organizationId }, headers });
    await app.call("deleteOrganization", { body: { organizationId }, headers });
  });
  await measure("lookups", async () => {
    const clauses = {
      user: { field: "email", value: `${name}@EXAMPLE.org`, mode: "insensitive" },
      account: { field: "accountId", value: id }, // a social sign-in
      verification: { field: "expiresAt", operator: "lt", value: new Date() },
    };
    for (const [model, clause] of Object.entries(clauses)) await app.adapter.findMany({ model, where: [clause] });
  });
  await measure("delete", () => app.call("deleteUser", { body: {}, headers }));
}

/** Each user has an account and a session, and every tenth a token and an organization. */
async function startWithUsers(kv: KvClient, users: number): Promise<Application> {
  const app = await Application.start(kv);
  await useFlows(app, "first", unmeasured); // stores the indexes, which all writers maintain
  const load = (model: string, count: number, fieldsOf: (id: string) => object): Promise<unknown> => {
    const dates = { createdAt: new Date(0), expiresAt: new Date("2999") };
    const records = Array.from({ length: count }, (_, at) => ({
      id: `other${at}`,
      ...dates,
      ...fieldsOf(`other${at}`),
    }));
    return kv.collection(`auth.${model}`, { schema: ANY as never }).insertMany(records as never);
  };
  await load("user", users, (id) => ({ name: id, email: `${id}@example.org` }));
  await load("account", users, (id) => ({ userId: id, accountId: id, providerId: "credential" }));
  await load("session", users, (id) => ({ userId: id, token: id }));
  await load("verification", users / 10, (id) => ({ identifier: id }));
  await load("organization", users / 10, (id) => ({ slug: id }));
  await load("member", users / 10, (id) => ({ userId: id, organizationId: id, role: "owner" }));
  return app;
}

describe.skipIf(!HAS_PACKAGES)("the flows", () => {
  test("scan no collection, and read no record of another user", async () => {
    await using kv = await open(":memory:", PATIENT);
    const app = await startWithUsers(kv, 10);
    const [get, getMany, scan] = [vi.spyOn(kv, "get"), vi.spyOn(kv, "getMany"), vi.spyOn(kv, "scanPage")];
    const all = vi.spyOn(kv, "scan");
    const othersRead = (): string[] =>
      [...get.mock.calls.map(([key]) => key), ...getMany.mock.calls.flatMap(([keys]) => [...keys])].filter((key) =>
        key.includes("record:other"),
      );
    await useFlows(app, "ann", unmeasured);
    expect(othersRead()).toEqual([]);
    const prefixes = [...scan.mock.calls, ...all.mock.calls].map(([options]) => options?.prefix);
    expect(prefixes.filter((prefix) => !prefix?.includes("~"))).toEqual([]);
    await app.count("user", { name: "ann" });
    expect(new Set(othersRead()).size).toBe(10);
  });

  longTest("cost at most 1.5 times as much CPU time with 100,000 users as with 1,000", async () => {
    const folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-auth-"));
    onTestFinished(() => fs.rmSync(folder, { recursive: true }));
    await using small = await open(path.join(folder, "small"), PATIENT);
    await using large = await open(path.join(folder, "large"), PATIENT);
    const apps = [await startWithUsers(small, 1_000), await startWithUsers(large, 100_000)];
    const costs: Record<string, number[][]> = {};
    for (let round = 0; round < 41; round++)
      for (const [side, app] of apps.entries())
        await useFlows(app, `user${round}`, async (flow, run) => {
          const beforeMs = processCpuMs();
          const result = await run();
          (costs[flow] ??= [[], []])[side]!.push(processCpuMs() - beforeMs);
          return result;
        });
    const median = (values: number[]): number => values.toSorted((one, other) => one - other)[values.length >> 1]!;
    for (const [flow, sides] of Object.entries(costs)) {
      const [fewMs, manyMs] = sides.map(median) as [number, number];
      console.log(`${flow}: ${fewMs.toFixed(1)} ms with 1,000 users, ${manyMs.toFixed(1)} ms with 100,000`);
      expect.soft(manyMs / fewMs, flow).toBeLessThanOrEqual(1.5);
    }
  });
});
