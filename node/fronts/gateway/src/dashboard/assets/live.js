// Keeps the parts of a page that are marked `data-live` up to date. Without this script, a reload
// does the same.

/** Fetches the page again, and replaces its live parts. */
async function refresh() {
  const address = location.href;
  // If only the header is live, a page that asks the cluster nothing has it too.
  const source = document.querySelector("main [data-live]") ? address : "nodes";
  const response = await fetch(source, { signal: AbortSignal.timeout(20_000) });
  if (!response.ok) throw new Error(response.statusText);
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  if (address !== location.href) return;
  for (const part of document.querySelectorAll("[data-live]")) {
    const fresh = page.getElementById(part.id);
    if (fresh) update(part, fresh);
  }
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

/** @param {boolean} isOutdated */
function markOutdated(isOutdated) {
  document.getElementById("offline")?.toggleAttribute("hidden", !isOutdated);
  for (const id of ["main", "verdict"]) {
    document.getElementById(id)?.classList.toggle("outdated", isOutdated);
  }
}

/** Refreshes the page, and says so if that fails or hangs. */
async function tryRefresh() {
  const hangs = setTimeout(() => markOutdated(true), 4000);
  const hasFailed = await refresh().then(() => false, () => true);
  clearTimeout(hangs);
  markOutdated(hasFailed);
}

for (const form of document.forms) {
  if (!form.hasAttribute("data-instant")) continue;
  form.addEventListener("input", () => {
    const fields = [...new FormData(form)].map(([name, value]) => [name, String(value)]);
    history.replaceState(null, "", `?${new URLSearchParams(fields)}`);
    tryRefresh();
  });
}

while (document.querySelector("[data-live]")) {
  await new Promise((resolve) => setTimeout(resolve, 1000));
  // A hidden page is not refreshed, so it is out of date when it is shown again.
  if (document.hidden) markOutdated(true);
  else await tryRefresh();
}
