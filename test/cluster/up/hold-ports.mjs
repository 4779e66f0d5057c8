// Another program, which listens on the given ports of loopback until it is killed.
import { once } from "node:events";
import { createServer } from "node:net";

for (const port of process.argv.slice(2))
  await once(createServer((socket) => socket.destroy()).listen(Number(port), "127.0.0.1"), "listening");
console.log("listening");
