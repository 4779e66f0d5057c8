// The light or dark theme: the system's, until the user picks one, which the browser stores.
const SIGNS = { light: "☀", dark: "☾" };
const listeners = new Set();
const system = matchMedia("(prefers-color-scheme: dark)");
const button = /** @type {HTMLElement} */ (document.getElementById("theme"));

function stored() {
  try {
    return localStorage.getItem("theme") ?? "system";
  } catch {
    return "system"; // the browser does not allow storage
  }
}

function apply(theme) {
  if (theme === "system") document.documentElement.removeAttribute("data-theme");
  else document.documentElement.setAttribute("data-theme", theme);
  const other = isDark() ? "light" : "dark";
  button.textContent = SIGNS[other];
  button.setAttribute("aria-label", `Switch to the ${other} theme`);
  button.title = `Switch to the ${other} theme`;
  for (const listener of listeners) listener();
}

let theme = stored();
apply(theme);
system.addEventListener("change", () => apply(theme));
button.addEventListener("click", () => {
  const next = isDark() ? "light" : "dark";
  theme = next === (system.matches ? "dark" : "light") ? "system" : next;
  try {
    localStorage.setItem("theme", theme);
  } catch {
    // the choice is lost when the page is closed
  }
  apply(theme);
});

export function isDark() {
  return theme === "dark" || (theme === "system" && system.matches);
}

/** Calls back when the colours have changed, for content that is drawn on a canvas. */
export function onTheme(listener) {
  listeners.add(listener);
}

/** A colour from the style sheet. */
export function color(name) {
  return getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();
}
