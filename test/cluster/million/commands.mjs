// Lets a program take commands. Each line of its input is JSON such as ["load", 1000], and is
// answered by a line with the result. An error ends the process.
import { createInterface } from "node:readline";

/** Resolves at the end of the input. @param {Record<string, Function>} commands */
export async function serve(commands) {
  for await (const line of createInterface({ input: process.stdin })) {
    const [name, ...args] = JSON.parse(line);
    console.log(JSON.stringify((await commands[name](...args)) ?? null));
  }
}
