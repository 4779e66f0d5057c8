// The keys that were read and written most in the last minute. A key opens in the editor.
import { byId, el, keyText, put, rate, setText } from "../format.js";
import { showKey } from "../keys/keys.js";

export function showHotKeys({ reads, writes, notes }) {
  showList(byId("hot-reads"), reads);
  showList(byId("hot-writes"), writes);
  setText("hot-note", notes?.join(" · ") ?? "");
}

export function showNoHotKeys(why) {
  showHotKeys({ reads: [], writes: [], notes: [why] });
}

/** Reuses the lines, because replacing them would lose the focus. */
function showList(list, keys) {
  while (list.children.length > keys.length) list.lastChild.remove();
  while (list.children.length < keys.length) list.append(el("li", el("span"), el("button.key.mono")));
  keys.forEach(({ key, perSecond }, index) => {
    const [figure, button] = list.children[index].children;
    put(button, keyText(key));
    button.title = keyText(key);
    button.onclick = () => showKey(key);
    put(figure, rate(perSecond));
  });
}
