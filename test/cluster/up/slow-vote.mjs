// Preload: stalls a storage node at its first vote, as a slow disk would.
const STALL_MS = 5_000;
const { parse } = JSON;

if (process.argv[1]?.endsWith("node_server")) {
  JSON.parse = (text, reviver) => {
    const message = parse(text, reviver);
    if (message?.op !== "prepare") return message;
    JSON.parse = parse;
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, STALL_MS);
    return message;
  };
}
