// Checks the model of retries, with all rules and without each of them.
import { checkModel } from "./check.ts";
import { retriesModel, type Scope } from "./retries.ts";

const INCREMENT = { op: "increment" } as const;
const PUT = { op: "put", value: "5" } as const;
const COUNTING: Scope = { earlier: INCREMENT, later: INCREMENT, other: PUT, attempts: 3, failovers: 1 };

const counting = { name: "two increments beside a put", scope: COUNTING };
const refused = {
  name: "a delete of nothing, and a put if absent",
  scope: { ...COUNTING, earlier: { op: "delete" }, later: { ...PUT, ifAbsent: true } },
} as const;
const previous = { name: "a put with previous", scope: { ...COUNTING, earlier: { ...PUT, previous: true } } };
const levelAll = {
  name: "a put at level all that expires",
  scope: { ...COUNTING, earlier: { ...PUT, consistency: "all", expiresAt: 1 }, other: INCREMENT },
} as const;
const SCOPES = [counting, refused, previous, levelAll];

checkModel(retriesModel, [
  ...SCOPES,
  { name: "two increments beside a put, with four attempts", scope: { ...COUNTING, attempts: 4 } },
  ...SCOPES.map(({ name, scope }) => ({
    name: `${name}, with four attempts and three leaders`,
    scope: { ...scope, attempts: 4, failovers: 2 },
    long: true,
  })),

  { ...counting, without: ["C8"], violation: "applied twice" },
  { ...counting, without: ["C8-after"], violation: "applied twice" },
  { ...counting, scope: { ...COUNTING, attempts: 5 }, without: ["C8-before"], violation: "applied twice", long: true },
  { ...previous, without: ["C8-previous"], violation: "applied twice" },
  { ...refused, without: ["C8-refused"], violation: "earlier overwrites later" },
  { ...refused, without: ["C8-once"], violation: "earlier overwrites later" },
  { ...levelAll, without: ["C4-retry"], violation: "too few replicas" },
  { ...levelAll, without: ["U2"], violation: "applied twice" },

  // Redundant for retries of lost writes: a retry always writes a higher version than the one in
  // doubt, and the leader keeps their order by itself.
  { ...refused, without: ["C5", "C3-retry"] },
]);
