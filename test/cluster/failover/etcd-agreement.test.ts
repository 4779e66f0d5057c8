// Runs the tests of test/contract/agreement.ts against a real etcd, over its JSON gateway.
import { describe } from "vitest";
import { agreementContract } from "../../contract/agreement.ts";
import { realEtcd } from "../../contract/agreement-harnesses.ts";
import { hasEtcd } from "../../support/processes/etcd-process.ts";
import { LONG } from "../../support/long.ts";

if (LONG)
  describe.skipIf(!hasEtcd)("a real etcd", () => {
    agreementContract("etcd-server of this machine", realEtcd);
  });
