// Receives the events of the page from the worker that all tabs share. If the coordinator does not
// come back, the page goes to another one.
const WORKER = new URL("shared-worker.js", import.meta.url);
/** After this time without an answer, the page goes to another coordinator. */
const LEAVE_MS = 2_500;
const LOOPBACK = /^(?:localhost|127\..*|\[::1\])$/;

/**
 * @param onFrame Called with each frame's name and data.
 * @param onLink Called with "live", "lost" or "leaving", and where to.
 */
export function follow({ onFrame, onLink }) {
  let lostAt;
  let elsewhere = [];

  new BroadcastChannel(WORKER.href).addEventListener("message", ({ data: { name, data } }) => {
    if (name === "lost") {
      lostAt ??= performance.now();
      return onLink("lost");
    }
    lostAt = undefined;
    onLink("live");
    if (name === "state") elsewhere = othersOf(data.coordinators);
    onFrame(name, data);
  });

  setInterval(() => {
    const now = performance.now();
    // A laptop that wakes up has no network at first, so another coordinator would not answer
    // either.
    if (lostAt !== undefined && !navigator.onLine && !LOOPBACK.test(location.hostname)) lostAt = now;
    if (lostAt !== undefined && now - lostAt > LEAVE_MS && elsewhere.length > 0) {
      const next = elsewhere.shift();
      onLink("leaving", next);
      location.replace(`${location.protocol}//${next}/`);
    }
  }, 250);

  if ("SharedWorker" in globalThis) new SharedWorker(WORKER, { type: "module" });
  else void import(WORKER.href).then(({ open }) => open()); // Chrome on Android
}

/**
 * The other coordinators that the browser can reach. If ours has another address for the browser
 * than for the cluster, as behind a proxy or a published port, so have the others, and we know
 * none.
 */
function othersOf(coordinators) {
  return coordinators.some(isHere) ? coordinators.filter((address) => !isHere(address)) : [];
}

function isHere(address) {
  const plain = (text) => text.replace(/^(?:localhost|\[::1\]|0\.0\.0\.0)(?=:)/, "127.0.0.1");
  return plain(address) === plain(location.host);
}
