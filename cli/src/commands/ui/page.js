// Replaces the page with a new one at each interval while it is visible, and says so when that fails.
"use strict";

const SLOW_MS = 10_000;
const TIMEOUT_MS = 60_000;
const interval = Number(document.querySelector("main").dataset.intervalMs);
const banner = document.getElementById("stale");
let updated = Date.now();
let failure = null;
let timer = null;
let isUpdating = false;

function showAge() {
  const age = Date.now() - updated;
  banner.hidden = failure === null && age < interval + SLOW_MS;
  if (banner.hidden) return;
  const seconds = Math.round(age / 1000);
  const time = seconds < 120 ? `${seconds} s` : `${Math.round(seconds / 60)} min`;
  banner.textContent = `Out of date: ${failure ?? "the update is late"}. This is the state of ${time} ago.`;
  document.title = "Out of date";
}

// Changes only the nodes that differ, so that selected text stays selected.
function patch(old, next) {
  if (!old.cloneNode().isEqualNode(next.cloneNode())) {
    old.replaceWith(next);
    return;
  }
  const [present, wanted] = [[...old.childNodes], [...next.childNodes]];
  present.forEach((child, index) => (index < wanted.length ? patch(child, wanted[index]) : child.remove()));
  wanted.slice(present.length).forEach((child) => old.append(child));
}

async function update() {
  clearTimeout(timer);
  if (document.hidden || isUpdating) return;
  isUpdating = true;
  try {
    // A relative URL would fail if the address of the page contains a password.
    const url = location.origin + location.pathname;
    const response = await fetch(url, { signal: AbortSignal.timeout(TIMEOUT_MS) });
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    const main = page.querySelector("main[data-interval-ms]");
    if (response.ok && main) {
      patch(document.querySelector("main"), main);
      document.title = page.title;
      updated = Date.now();
      failure = null;
    } else {
      failure = `the server responds with status ${response.status}`;
    }
  } catch {
    failure = "leasehold ui does not respond";
  }
  isUpdating = false;
  showAge();
  timer = setTimeout(update, interval);
}

document.addEventListener("visibilitychange", () => {
  showAge();
  update();
});
timer = setTimeout(update, interval);
setInterval(showAge, 1000);
