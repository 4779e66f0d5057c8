// A process with the adapter, in which one session writes without pause. A message with `calls`
// starts that, and one without ends it. Each gets an answer once it has taken effect.
import { setImmediate } from "node:timers/promises";
import { apiKey } from "@better-auth/api-key";
import { betterAuth } from "better-auth/minimal";
import { admin, organization } from "better-auth/plugins";
import { holdfastAdapter } from "../../../dist/shared/adapters/better-auth.js";
import { connect } from "../../../dist/shared/client/client.js";

const LOOPS_PER_CALL = 2;

const { address, options, secret } = JSON.parse(process.argv[2]);
const { api } = betterAuth({
  database: holdfastAdapter(await connect(address, options)),
  baseURL: "http://127.0.0.1",
  secret,
  telemetry: { enabled: false },
  logger: { disabled: true },
  emailAndPassword: { enabled: true, password: { verify: async ({ hash, password }) => hash === password } },
  plugins: [admin(), organization(), apiKey({ rateLimit: { enabled: false } })],
});
const loops = [];
let running;

async function repeat(send, signal) {
  while (!signal.aborted) {
    await send().catch(() => {}); // refused once its access has ended
    await setImmediate();
  }
}

async function replaceLoops({ cookie, calls = {} }) {
  running?.abort();
  await Promise.all(loops.splice(0));
  running = new AbortController();
  for (const [endpoint, body] of Object.entries(calls)) {
    const send = () => api[endpoint]({ body: { ...body }, headers: new Headers({ cookie }) });
    await send();
    for (let loop = 0; loop < LOOPS_PER_CALL; loop++) loops.push(repeat(send, running.signal));
  }
  process.send("done");
}

process.on("disconnect", () => process.exit());
process.on("message", (message) => void replaceLoops(message));
process.send("ready");
