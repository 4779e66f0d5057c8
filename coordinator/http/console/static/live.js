// Subscribes to key changes, and resumes from the last event after a disconnect or a failover.
const RETRY_MS = 1_000;
/**
 * Publishing every change can take a third of the leader's time. So pages stop their watch above
 * this many writes per second, and resume after a quiet period.
 */
export const WRITES_MAX = 200;

/**
 * Never rejects.
 * @param changed Called with each change: `key`, `version`, and whether the key has a value.
 * @param signal Ends it.
 */
export async function watchKeys(changed, signal, prefix = "") {
  let since = "now";
  while (!signal.aborted) {
    try {
      for await (const { event, id, data } of events({ since, prefix }, signal)) {
        if (event === "reset") since = "now"; // the page needs no listing
        else if (id !== undefined) since = id;
        else if (data?.key !== undefined)
          changed({ key: data.key, version: data.version, hasValue: data.value !== null });
      }
    } catch (error) {
      if (error.status === 401) return; // each attempt would ask for the password again
      if (error.status === 400) since = "now"; // the cursor is of a cluster that was replaced
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

async function* events(query, signal) {
  const headers = { accept: "text/event-stream", "x-holdfast-relay": "page" };
  const response = await fetch(new URL(`../watch?${new URLSearchParams(query)}`, import.meta.url), { headers, signal });
  if (!response.ok || !response.body) throw Object.assign(new Error("refused"), { status: response.status });
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    const parts = (text + value).split("\n\n");
    text = parts.pop() ?? "";
    for (const part of parts) yield eventOf(part);
  }
}

function eventOf(text) {
  const fields = Object.fromEntries(
    text.split("\n").map((line) => [line.slice(0, line.indexOf(":")), line.slice(line.indexOf(":") + 2)]),
  );
  const { event, id, data } = fields;
  return { event, id, data: event === undefined && data ? JSON.parse(data) : undefined };
}
