// Keeps a page current: fetches it again, and changes the elements marked data-live where they stand.

const REFRESH_MS = 3000;
const SILENT_AFTER_MS = 10000;

const address = document.body.dataset.refresh;
let answeredAt = Date.now();
let isFetching = false;

// Times come in UTC. They are shown in the reader's zone, with the date unless it is today.
function localize(root) {
  const two = (number) => String(number).padStart(2, "0");
  for (const element of root.querySelectorAll("time, [data-time]")) {
    const utc = element.dataset.time ?? element.dateTime;
    const at = new Date(utc);
    let text = `${two(at.getHours())}:${two(at.getMinutes())}`;
    if (!element.classList.contains("minute")) text += `:${two(at.getSeconds())}`;
    if (element.localName === "time") {
      element.title = utc.replace("T", " ").replace("Z", " UTC");
      if (at.toDateString() !== new Date().toDateString()) {
        text = `${at.getFullYear()}-${two(at.getMonth() + 1)}-${two(at.getDate())} ${text}`;
      }
    }
    element.textContent = text;
  }
  for (const button of root.querySelectorAll(".copy")) button.hidden = !navigator.clipboard;
}

// Changes only what differs, so that focus, selected text and a click that has begun are kept.
function morph(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (old.nodeName !== fresh.nodeName) return old.replaceWith(fresh);
  if (old.nodeType === Node.TEXT_NODE) {
    old.data = fresh.data;
    return;
  }
  // A button must not come to mean something else under the reader's hand.
  const target = (element) => element.getAttribute("href") ?? element.getAttribute("action");
  if (target(old) !== target(fresh)) return old.replaceWith(fresh);
  for (const { name } of [...old.attributes]) {
    if (name !== "open" && !fresh.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  const [olds, freshs] = [[...old.childNodes], [...fresh.childNodes]];
  freshs.forEach((child, index) => (olds[index] ? morph(olds[index], child) : old.append(child)));
  for (const child of olds.slice(freshs.length)) child.remove();
}

async function refresh() {
  if (document.hidden || isFetching) return;
  isFetching = true;
  try {
    const response = await fetch(address, { signal: AbortSignal.timeout(SILENT_AFTER_MS) });
    // The session has ended, or what the page is about is gone: the page itself says it best.
    const isPageLive = document.getElementById("as-of").hasAttribute("data-live");
    if (isPageLive && [401, 403, 404].includes(response.status)) return location.reload();
    if (!response.ok) return;
    if ("failed" in document.body.dataset) return location.reload();
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    localize(page);
    const focused = document.activeElement;
    const region = focused.closest("[data-live]");
    for (const old of document.querySelectorAll("[data-live]")) {
      const fresh = page.getElementById(old.id);
      if (fresh) morph(old, fresh);
      else if (isPageLive) old.classList.add("stale");
    }
    // The focus follows a link that has moved to another row.
    if (!focused.isConnected) [...region.querySelectorAll("a")].find((a) => a.href === focused.href)?.focus();
    answeredAt = Date.now();
  } catch {
    // The top of the page says so once it has lasted.
  } finally {
    isFetching = false;
    showSilence();
  }
}

function showSilence() {
  document.getElementById("silent").hidden = Date.now() - answeredAt < SILENT_AFTER_MS;
}

localize(document);
// A link that is copied from the address bar should not carry the notice of a change.
const here = new URL(location);
if (here.searchParams.has("notice")) {
  here.searchParams.delete("notice");
  history.replaceState(null, "", here);
}
if (address) {
  setInterval(() => {
    if (!document.hidden) showSilence();
    refresh();
  }, REFRESH_MS);
  document.addEventListener("visibilitychange", refresh);
}
