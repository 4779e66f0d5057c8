// On a phone, the menu shows one part of the page at a time. A wider page shows everything, and the
// menu scrolls to it.

const phone = matchMedia("(max-width: 760px)"); // as in frame.css
const links = document.querySelectorAll("nav a[href^='#']");
let part;

export function startParts() {
  addEventListener("hashchange", () => {
    show();
    if (phone.matches) scrollTo(0, 0);
  });
  phone.addEventListener("change", show);
  show();
}

function show() {
  const target = document.getElementById(location.hash.slice(1) || "health");
  part = target?.dataset.part ?? part ?? "health";
  for (const section of document.querySelectorAll("[data-part]"))
    section.classList.toggle("elsewhere", section.getAttribute("data-part") !== part);
  for (const link of links) {
    const linked = document.getElementById(link.getAttribute("href")?.slice(1) ?? "")?.dataset.part;
    if (phone.matches && linked === part) link.setAttribute("aria-current", "true");
    else link.removeAttribute("aria-current");
  }
}
