// The page's REST client. Requests go to its own coordinator, which relays them to the leader. An
// error response is thrown as an Error with a `code`. URLs are relative, because a proxy may serve
// the console below a path.

class Refusal extends Error {
  /** @param {{ detail: string } & Record<string, string | undefined>} problem */
  constructor({ detail, code, outcome, version, index }) {
    super(detail);
    this.code = code;
    this.outcome = outcome;
    this.version = version;
    this.index = index;
  }
}

/** Returns the JSON answer. @throws Refusal */
export async function call(method, path, body) {
  const response = await fetch(`.${path}`, {
    method,
    headers: {
      accept: "application/json",
      "x-holdfast-relay": "page",
      ...(body !== undefined && { "content-type": "application/json" }),
    },
    body: JSON.stringify(body),
  }).catch(() => {
    throw new Refusal({ detail: "this page’s coordinator does not answer" });
  });
  const answer = await response.json().catch(() => ({}));
  if (response.ok) return answer;
  const outcome = response.status >= 500 ? "unknown" : "failed";
  throw new Refusal({ detail: `the coordinator answered ${response.status}`, outcome, ...answer });
}

/**
 * Runs an operation on a key, and returns its result. It is sent as a batch, because browsers treat
 * the keys `.` and `..` as relative paths, however they are escaped.
 */
export async function run(operation) {
  const { results } = await call("POST", "/batch", { operations: [operation] });
  const [result] = results;
  if (result.status === "ok") return result;
  throw new Refusal({ ...result, detail: result.message, ...(operation.op === "get" && { outcome: "failed" }) });
}

/** For a token that may only read, and so cannot send a batch. */
export async function getByPath(key, consistency) {
  if (key === "." || key === "..")
    throw new Refusal({ detail: `a browser cannot read the key ${key} with this token` });
  return await call("GET", `/keys/${encodeURIComponent(key)}?${new URLSearchParams({ consistency })}`);
}

export function wordsOf(error) {
  return error.outcome === "unknown" ? `${error.message} (outcome unknown)` : error.message;
}
