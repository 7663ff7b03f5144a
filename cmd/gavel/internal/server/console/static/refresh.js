// Keeps a page up to date, and says so if it cannot. A page is in one of three states, which the
// style sheet reads from data-freshness of the body:
//
//   current  the page shows a recent answer of the coordinator
//   held     a newer answer is held back, because the operator types, selects text or has paused
//   stale    the last request failed, or the last answer is too old: dimmed, under a red banner
//
// The age of the last answer decides, not the failure of a request: a request to a frozen process
// hangs, and none is sent while a tab is hidden. All ages come from Date.now, because other clocks
// stop while a laptop sleeps.
"use strict";

// In milliseconds. maxAge plus tickInterval stays below the 5 s that the manual promises.
const tickInterval = 250;
const requestInterval = 2000;
const maxAge = 4500;
const requestTimeout = 10000;
const maxClick = 1000;

const main = document.getElementById("main");
const banner = document.getElementById("freshness");

let paused = false;
let pointerDown = false;
let pointerAt = 0;
// askedAt is when the last request began, answeredAt when the last good answer came, and shownAt
// when the content was last known to be that of an answer.
let askedAt = Date.now();
let answeredAt = askedAt;
let shownAt = askedAt;
let shownHTML = main.innerHTML;
// request aborts the request that is under way, and failure is why the last one failed.
let request = null;
let failure = null;

const noAnswer = { title: "The coordinator does not answer." };
const noAnswerYet = { title: "Waiting for the coordinator." };
const signedOut = { title: "Your sign-in has expired.", link: "Sign in again" };

// A clock that was set back makes an age unknown, which counts as old.
function isOlder(moment, limit) {
  const age = Date.now() - moment;
  return age < 0 || age >= limit;
}

// Returns why the content must not be replaced now, or nothing.
function holdReason() {
  if (paused) return "Paused: press p to go on.";
  if (pointerDown || !getSelection().isCollapsed) return "Not refreshed while text is selected.";
  const at = document.activeElement;
  const inForm = main.contains(at) && at.matches("input, select, textarea, form button");
  return inForm ? "Not refreshed while you are in the form." : "";
}

// Returns a function that finds the counterpart of an element after the content was replaced.
function locator(element) {
  if (element.id) return () => document.getElementById(element.id);
  const key = ["href", "data-copy"].find((name) => element.hasAttribute(name));
  const selector = key ? `[${key}="${CSS.escape(element.getAttribute(key))}"]` : element.localName;
  const index = [...main.querySelectorAll(selector)].indexOf(element);
  return () => main.querySelectorAll(selector)[index];
}

// Replaces the content, and keeps the focus, what is unfolded or scrolled, and an edited filter.
function replaceContent(fresh) {
  const focused = main.contains(document.activeElement) ? locator(document.activeElement) : null;
  const unfolded = [...main.querySelectorAll("details[open]")].map(locator);
  const scrolled = [...main.querySelectorAll(".scroll")].map((s) => s.scrollLeft);
  const filter = main.querySelector("form.filter[data-edited]");
  shownHTML = fresh.innerHTML;
  main.replaceChildren(...fresh.childNodes);
  for (const name of ["data-refresh", "data-error"]) {
    main.toggleAttribute(name, fresh.hasAttribute(name));
  }
  if (filter) main.querySelector("form.filter")?.replaceWith(filter);
  for (const find of unfolded) find()?.setAttribute("open", "");
  main.querySelectorAll(".scroll").forEach((s, i) => { s.scrollLeft = scrolled[i] || 0; });
  focused?.()?.focus({ preventScroll: true });
}

// Takes an answer into the page. It returns the failure if the answer is one.
function applyAnswer(answer, text, refreshes) {
  // The coordinator, or a proxy before it, leads to the page for signing in.
  if (answer.type === "opaqueredirect" || answer.status === 401) return signedOut;
  const next = new DOMParser().parseFromString(text, "text/html");
  const fresh = next.getElementById("main");
  // That a transaction is no longer known is news, and one error page may follow another.
  const isContent = answer.ok || answer.status === 404 || main.hasAttribute("data-error");
  if (refreshes ? !fresh || !isContent : !answer.ok) {
    return { title: `The coordinator's address answers with an error (HTTP ${answer.status}).`,
      detail: fresh?.querySelector(".diagnosis p")?.textContent };
  }
  answeredAt = Date.now();
  if (refreshes && fresh.innerHTML !== shownHTML) {
    if (holdReason()) return null;
    replaceContent(fresh);
  }
  if (refreshes) document.getElementById("site").replaceWith(next.getElementById("site"));
  shownAt = answeredAt;
  return null;
}

// A page that does not refresh itself, such as a form, only asks whether the coordinator is there.
async function ask() {
  const refreshes = main.hasAttribute("data-refresh");
  askedAt = Date.now();
  request = new AbortController();
  try {
    const answer = await fetch(refreshes ? location.href : main.dataset.pulse, {
      headers: { Accept: "text/html" }, cache: "no-store", redirect: "manual",
      signal: request.signal });
    const text = await answer.text();
    // After a sleep, an answer from before it can still arrive.
    if (!isOlder(askedAt, requestTimeout)) failure = applyAnswer(answer, text, refreshes);
  } catch {
    failure = noAnswer;
  }
  request = null;
  showFreshness();
}

// Screen readers announce each change of the banner, so equal text is not written again.
function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

function showFreshness() {
  // The banner moves the page, and a link that moves during a click does not get it.
  if (pointerDown && !isOlder(pointerAt, maxClick)) return;
  let state = "current";
  let problem = failure ?? (isOlder(answeredAt, maxAge) ? noAnswerYet : null);
  if (problem) {
    state = "stale";
  } else if (paused || isOlder(shownAt, maxAge)) {
    state = "held";
    problem = { title: holdReason() };
  }
  document.body.dataset.freshness = state;
  banner.hidden = !problem;
  if (!problem) return;
  const time = new Date(shownAt).toISOString().slice(0, 19).replace("T", " ");
  const age = !main.hasAttribute("data-refresh") ? `The last answer came at ${time} UTC.`
    : `This page is from ${time} UTC` + (state === "stale" ? ", and may no longer be true." : ".");
  setText(banner.querySelector("strong"), problem.title);
  setText(banner.querySelector("span"), [problem.detail?.replace(/\.?$/, "."), age].join(" "));
  setText(banner.querySelector("a"), problem.link ?? "");
  banner.querySelector("a").hidden = !problem.link;
}

function tick() {
  showFreshness();
  if (request && isOlder(askedAt, requestTimeout)) request.abort();
  if (!request && !document.hidden && isOlder(askedAt, requestInterval)) ask();
}

function togglePause() {
  paused = !paused && main.hasAttribute("data-refresh");
  showFreshness();
}

main.addEventListener("input", (event) => event.target.form?.setAttribute("data-edited", ""));
// A link that is replaced between the press and the release of the button gets no click.
for (const name of ["pointerdown", "pointerup", "pointercancel", "contextmenu"]) {
  document.addEventListener(name, () => {
    pointerDown = name === "pointerdown";
    pointerAt = Date.now();
  });
}
// Timers are slow in a hidden tab, and stand still in a page that the Back button restores.
document.addEventListener("visibilitychange", tick);
addEventListener("pageshow", tick);
setInterval(tick, tickInterval);
if (main.hasAttribute("data-refresh")) {
  document.getElementById("live").textContent = " · refreshes itself";
}
tick();
