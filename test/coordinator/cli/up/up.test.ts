// The commands that `up` prints for the user to paste.
import { expect, test } from "vitest";
import { parseInvocation } from "../../../../coordinator/cli/flags.ts";
import { redisLine } from "../../../../coordinator/cli/up/local-redis.ts";
import { nextStepLines } from "../../../../coordinator/cli/up/up.ts";
import { NO_SECURITY, type Security } from "../../../../shared/net/security.ts";

test("with TLS, long commands are continued within 80 columns", () => {
  const tls = "--tls-ca certs/ca.pem --tls-cert certs/localhost.pem --tls-key certs/localhost.key";
  const paths = { ca: "certs/ca.pem", cert: "certs/localhost.pem", key: "certs/localhost.key" };
  const security = { ...NO_SECURITY, tlsFiles: { paths } } as Security;
  const flags = { ...parseInvocation(["up"]).flags, security, securityArguments: tls.split(" ") };
  const lines = [...nextStepLines(flags), ...redisLine(flags, 6379)];
  expect(lines.filter((line) => line.length > 80)).toEqual([]);
  expect(lines.join("\n").replaceAll(/\\\n +/g, "")).toBe(`Data in data/up. To stop: \`./runtime down\`.
To open a shell:
  ./runtime up ${tls}
Redis port:
  redis-cli -p 6379 --tls --cacert certs/ca.pem --cert certs/localhost.pem --key certs/localhost.key`);
});
