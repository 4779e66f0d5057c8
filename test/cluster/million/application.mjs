// The application of million.test.ts. It holds the store, and later connects to the cluster.
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { connect } from "holdfast";
import { open } from "holdfast/embedded";
import { serve } from "./commands.mjs";
import { FIRST_DEPLOY, guestWrite, issueOf, SECOND_DEPLOY } from "./issues.mjs";

let kv;

function* loaded(records) {
  for (let number = 0; number < records; number++) yield issueOf("load", number);
}

/**
 * Compares every record with the load, and with the guest's history.
 * @returns how many of the guest's writes the store has, from `writesMin` to `writesMax`
 */
async function compare(records, writesMin, writesMax) {
  const issues = kv.collection("issues", SECOND_DEPLOY);
  const timesRead = new Uint8Array(records);
  const ofGuest = new Map();
  let inProject = 0;
  for await (const issue of issues.all()) {
    if (issue.project === 0) inProject++;
    if (issue.author === "guest") {
      ofGuest.set(issue.id, issue);
    } else {
      assert.deepEqual(issue, issueOf("load", issue.number));
      timesRead[issue.number]++;
    }
  }
  const wrong = timesRead.findIndex((times) => times !== 1);
  assert.equal(wrong, -1, `record ${wrong} was read ${timesRead[wrong]} times`);
  assert.equal(await issues.count("backlog", { project: 0 }), inProject);
  return writesThatLeave(ofGuest, writesMin, writesMax);
}

function writesThatLeave(found, writesMin, writesMax) {
  const model = new Map();
  for (let writes = 0; writes <= writesMax; writes++) {
    if (writes >= writesMin && isDeepStrictEqual(found, model)) return writes;
    const { kind, issue } = guestWrite(writes);
    if (kind === "delete") model.delete(issue.id);
    else model.set(issue.id, issue);
  }
  throw new Error(`the guest's records are not those after ${writesMin} to ${writesMax} writes`);
}

await serve({
  open: async (options) => {
    kv = await open("./data", { shared: true, ...options });
    await kv.collection("issues", FIRST_DEPLOY).prepare();
  },
  connect: async (options) => {
    kv = await connect(options);
  },
  load: (records) => kv.collection("issues", FIRST_DEPLOY).insertMany(loaded(records)),
  build: () => kv.collection("issues", SECOND_DEPLOY).prepare(),
  compare,
});
await kv.close();
