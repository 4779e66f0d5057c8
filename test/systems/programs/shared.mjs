// Uses one collection from the holder of a shared store, from a guest and through `connect`. Then
// it kills the holder, and the guest takes over.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { rmSync } from "node:fs";
import path from "node:path";
import { connect } from "holdfast";
import { open } from "holdfast/embedded";
import { node, PATIENT, report } from "./holdfast.mjs";

/** Too long for the path of a socket. */
const DIRECTORY = path.join("Jürgen's 店", "a shared name ".repeat(8).trim(), "data");
const SHARED = { ...PATIENT, shared: true };
const [, self, role, name] = process.argv;

function usersOf(kv) {
  return kv.collection("users", {
    schema: { "~standard": { version: 1, vendor: "shop", validate: (value) => ({ value }) } },
    unique: { name: ["name"] },
    indexes: { sorted: { sort: ["name"] } },
  });
}

async function signUp(kv, user) {
  try {
    return (await usersOf(kv).insert({ name: user })).name;
  } catch (error) {
    return error.code;
  }
}

if (role === "holder") {
  const kv = await open(DIRECTORY, SHARED);
  await usersOf(kv).prepare();
  console.log(await signUp(kv, "holder"));
  process.stdin.resume(); // lives until it is killed, or its parent ends
} else if (role === "script") {
  const kv = await connect(DIRECTORY, PATIENT);
  console.log(await signUp(kv, name));
  await kv.close();
} else {
  const holder = spawn(process.execPath, [self, "holder"], { stdio: ["pipe", "pipe", "inherit"] });
  await once(holder.stdout, "data");
  const kv = await open(DIRECTORY, SHARED);
  const script = async (user) => (await node([self, "script", user])).output;
  const before = [await signUp(kv, "guest"), await script("script")];
  holder.kill("SIGKILL");
  await once(holder, "close");
  const after = [await script("holder"), await signUp(kv, "successor")];
  const names = (await usersOf(kv).list("sorted", {})).items.map((user) => user.name);
  const problems = await usersOf(kv).check();
  await kv.close();
  rmSync(DIRECTORY, { recursive: true }); // fails on Windows if a file is still open
  report({ before, after, names, problems });
}
