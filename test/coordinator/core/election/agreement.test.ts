// Runs test/contract/agreement.ts for every implementation.
import { describe } from "vitest";
import { agreementContract, type AgreementHarness } from "../../../contract/agreement.ts";
import { simulatedEtcd, simulatedVoters } from "../../../contract/agreement-harnesses.ts";

let seeds = 0;

agreementContract("storage nodes vote", () => Promise.resolve(simulatedVoters(++seeds)));
agreementContract("an etcd", () => Promise.resolve(simulatedEtcd(++seeds, 0)));
describe.each([1, 2, 3, 4])("round %i", () => {
  const open = (): Promise<AgreementHarness> => Promise.resolve(simulatedEtcd(++seeds, 0.15));
  agreementContract("an etcd that loses calls and answers", open, { reliable: false });
});
