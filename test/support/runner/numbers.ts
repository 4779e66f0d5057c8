// Checks the variables that set the seed and the size of a run. A generator whose size is not a
// number would try no case, and pass.

const VARIABLES = ["SEED", "PROGRAMS", "DAMAGES", "DISKS", "KILLS", "RUNS"];

export function checkNumbers(env: NodeJS.ProcessEnv): void {
  for (const name of VARIABLES) {
    const text = env[name];
    if (text === undefined) continue;
    if (text.trim() === "" || Number.isNaN(Number(text))) throw new Error(`${name} must be a number, not "${text}"`);
  }
}
