// Keeps the parts of a page that are marked `data-live` up to date. Without this script, a reload
// does the same.

/** @typedef {"offline" | "ended"} Outage The id of the banner that says why a page is old. */

/**
 * Fetches the page again, and replaces its live parts.
 * @returns {Promise<Outage | undefined>}
 */
async function refresh() {
  const address = location.href;
  // If only the header is live, a page that asks the cluster nothing has it too.
  const source = document.querySelector("main [data-live]") ? address : "nodes";
  const response = await fetch(source, { signal: AbortSignal.timeout(20_000) });
  if (!response.ok) return response.status === 401 ? "ended" : "offline";
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  if (address !== location.href) return;
  let isPaused = false;
  for (const part of document.querySelectorAll("[data-live]")) {
    const fresh = page.getElementById(part.id);
    if (fresh && !updateUnlessInUse(part, fresh)) isPaused = true;
  }
  document.getElementById("paused")?.toggleAttribute("hidden", !isPaused);
}

/**
 * Updates a part, unless the link with the focus or under the pointer would then lead elsewhere.
 * @param {Element} part
 * @param {Element} fresh
 */
function updateUnlessInUse(part, fresh) {
  const links = [...part.querySelectorAll("a")];
  const freshLinks = fresh.querySelectorAll("a");
  const wouldMislead = links.some((link, at) =>
    (link === document.activeElement || link.matches(":hover")) &&
    link.getAttribute("href") !== freshLinks[at]?.getAttribute("href")
  );
  // A refusal has no links, and must replace the contents at once.
  if (wouldMislead && freshLinks.length > 0) return false;
  const focused = links.findIndex((link) => link === document.activeElement);
  update(part, fresh);
  // A new banner above the link moves it to another element.
  part.querySelectorAll("a")[focused]?.focus({ preventScroll: true });
  return true;
}

/**
 * Makes a node equal to another one. What is equal stays, and so keeps its focus and selection.
 * @param {Node} old
 * @param {Node} fresh
 */
function update(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (!(old instanceof Element && fresh instanceof Element) || old.tagName !== fresh.tagName) {
    old.parentNode?.replaceChild(fresh, old);
    return;
  }
  for (const name of old.getAttributeNames()) {
    if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) old.setAttribute(name, value);
  const children = [...fresh.childNodes];
  while (old.childNodes.length > children.length) old.lastChild?.remove();
  children.forEach((child, at) => {
    const there = old.childNodes[at];
    if (there) update(there, child);
    else old.append(child);
  });
}

/** @param {Outage | undefined} outage */
function markOutdated(outage) {
  for (const id of ["offline", "ended"]) {
    document.getElementById(id)?.toggleAttribute("hidden", id !== outage);
  }
  for (const id of ["main", "verdict"]) {
    document.getElementById(id)?.classList.toggle("outdated", outage !== undefined);
  }
}

/** Refreshes the page, and says so if that fails or hangs. */
async function tryRefresh() {
  const hangs = setTimeout(() => markOutdated("offline"), 4000);
  await refresh().then(markOutdated, () => markOutdated("offline"));
  clearTimeout(hangs);
}

for (const form of document.forms) {
  if (!form.hasAttribute("data-instant")) continue;
  form.addEventListener("input", () => {
    const fields = [...new FormData(form)].map(([name, value]) => [name, String(value)]);
    history.replaceState(null, "", `?${new URLSearchParams(fields)}`);
    tryRefresh();
  });
}

// A form with `data-once` is sent once. The second click of a double click may already hit the
// next page.
let isSent = false;
addEventListener("submit", (event) => {
  if (!(event.target instanceof Element && event.target.matches("[data-once]"))) return;
  if (isSent) event.preventDefault();
  isSent = true;
});
addEventListener("click", (event) => {
  const isControl = event.target instanceof Element && event.target.matches("[data-once] button");
  if (isControl && event.detail > 1) event.preventDefault();
});

// After Back, a browser may show the page as it was left, with the text of the next search.
addEventListener("pageshow", (event) => {
  if (!event.persisted) return;
  isSent = false;
  for (const form of document.forms) {
    if (!form.hasAttribute("data-instant")) form.reset();
  }
});

while (document.querySelector("[data-live]")) {
  await new Promise((resolve) => setTimeout(resolve, 1000));
  // A hidden page is not refreshed, so it is out of date when it is shown again.
  if (document.hidden) markOutdated("offline");
  else await tryRefresh();
}
