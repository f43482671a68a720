// Keys that work on every page. They can be switched off: speech input types letters, too (WCAG 2.1.4).

const SWITCH = "phalanx-keys";
const SEQUENCE_MS = 1500;

const help = document.getElementById("keys");
const useKeys = document.getElementById("use-keys");
let goPressedAt = -Infinity;

function moveBy(step) {
  const rows = [...document.querySelectorAll("main .banner, main tbody tr")]
    .filter((row) => row.offsetParent && row.querySelector("a"));
  const current = rows.findIndex((row) => row.contains(document.activeElement));
  rows[Math.max(0, Math.min(rows.length - 1, current + step))]?.querySelector("a").focus();
}

const actions = {
  "/": () => document.getElementById("find").focus(),
  "?": () => help.showModal(),
  g: () => (goPressedAt = performance.now()),
  j: () => moveBy(1),
  k: () => moveBy(-1),
  x: () => document.activeElement.closest("tr")?.querySelector("[type=checkbox]")?.click(),
};

function onKey(event) {
  const isTyping = event.target.matches("input:not([type=checkbox]), textarea, select");
  if (!useKeys.checked || help.open || isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
  const isSecond = performance.now() - goPressedAt < SEQUENCE_MS;
  goPressedAt = -Infinity;
  const link = isSecond && [...document.querySelectorAll("[data-key]")].find((a) => a.dataset.key === event.key);
  const action = link ? () => link.click() : actions[event.key];
  if (!action) return;
  event.preventDefault();
  action();
}

if (help) {
  const show = document.getElementById("show-keys");
  show.hidden = false;
  show.addEventListener("click", () => help.showModal());
  document.addEventListener("keydown", onKey);
  useKeys.checked = localStorage.getItem(SWITCH) !== "off";
  useKeys.addEventListener("change", () => localStorage.setItem(SWITCH, useKeys.checked ? "on" : "off"));
}
