// Checks that no page passes old data off as current. The clock of the pages only moves when this
// file moves it, so the speed of the machine decides nothing.
import { readdirSync, readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";

// The manual promises the banner within 5 s, and a page looks at its clock every 250 ms.
const promised = 5000 - 250;
const requestInterval = 2000;
const patience = { timeout: 60_000, polling: 50 };

export async function checkStalePages({ browser, base, check, fault }, pid, paths) {
  const context = await browser.newContext({ viewport: { width: 390, height: 800 } });
  let now = Date.now();
  await context.clock.setFixedTime(now);
  const advance = (by) => context.clock.setFixedTime(now += by);
  const pages = [];
  for (const path of paths) {
    const page = await context.newPage();
    page.on("pageerror", (e) => fault(page.url(), e.message));
    await page.goto(base + path);
    pages.push(page);
  }

  // Waits until each page is in a state, with these words in its banner, and no longer waits for
  // an answer unless its request hangs.
  async function expectAll(when, state, words = "", { hangs = false, among = pages } = {}) {
    for (const page of among) {
      await page.waitForFunction(([state, words, hangs]) =>
        document.body.dataset.freshness === state && (hangs || !request && askedAt === Date.now()) &&
        banner.textContent.includes(words), [state, words, hangs], patience).catch(async () => {
        throw new Error(`${when}: ${page.url()} is not ${state} with "${words}": ` +
          await page.textContent("#freshness"));
      });
      for (const wrong of await page.evaluate(findWrongLooks, state)) fault(when, page.url(), wrong);
    }
  }
  async function expectRecovery(when) {
    // A stalled machine can fail a request, and the page asks again only when its clock moves.
    const end = Date.now() + patience.timeout;
    const isCurrent = (page) => page.waitForFunction(() =>
      !request && askedAt === Date.now() && document.body.dataset.freshness, null, patience)
      .then(async (state) => await state.jsonValue() === "current");
    do await advance(requestInterval);
    while (!(await Promise.all(pages.map(isCurrent))).every(Boolean) && Date.now() < end);
    await expectAll(`after ${when}`, "current");
  }
  await expectRecovery("the start");
  if (await pages[0].locator("main .good").count() === 0) fault("the first page has no good news");

  process.kill(pid, "SIGSTOP");
  while (!isStopped(pid)) await setTimeout(patience.polling);
  await advance(promised);
  await expectAll("frozen", "stale", "Waiting for the coordinator", { hangs: true });
  process.kill(pid, "SIGCONT");
  await expectAll("thawed", "current");

  await context.setOffline(true);
  const hasMoved = await pages[0].evaluate(async () => {
    const top = main.offsetTop;
    document.dispatchEvent(new Event("pointerdown"));
    await ask();
    const moved = main.offsetTop !== top;
    document.dispatchEvent(new Event("pointerup"));
    return moved;
  });
  if (hasMoved) fault("the banner moves the page during a click");
  await advance(requestInterval);
  await expectAll("cut off", "stale", "does not answer");
  await context.setOffline(false);
  await expectRecovery("being cut off");

  for (const [words, answer] of [
    ["HTTP 502", { status: 502, body: "Bad Gateway" }],
    ["The log hangs.", { status: 503, body: '<main id="main"><div class="diagnosis"><p>The log hangs' }],
    ["Sign in again", { status: 303, headers: { Location: "/console/login" } }],
  ]) {
    await context.route("**/console/**", (route) => route.fulfill(answer));
    await advance(requestInterval);
    await expectAll(words, "stale", words);
    await context.unrouteAll();
    await expectRecovery(words);
  }

  // A hidden tab asks nothing, like a laptop that sleeps. It is dimmed before it is seen again.
  const setHidden = (hidden) => Promise.all(pages.map((page) => page.evaluate((value) => {
    Object.defineProperty(document, "hidden", { value, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
    return document.body.dataset.freshness;
  }, hidden)));
  await setHidden(true);
  await advance(8 * 3600_000);
  const seen = await setHidden(false);
  if (seen.some((state) => state !== "stale")) fault("after a night, the pages are", seen);
  await expectAll("after a night", "current");

  // Neither a pause nor a selection keeps the banner away.
  await pages[0].keyboard.press("p");
  await expectAll("paused", "held", "Paused", { among: [pages[0]] });
  await pages[1].evaluate(() => getSelection().selectAllChildren(main));
  process.kill(pid, "SIGKILL");
  await advance(promised);
  await expectAll("killed", "stale", "does not answer");
  await check(pages[0], "stale");
}

// Reports whether SIGSTOP has reached every thread of a process.
function isStopped(pid) {
  return readdirSync(`/proc/${pid}/task`).every((thread) =>
    /^State:\s+T/m.test(readFileSync(`/proc/${pid}/task/${thread}/status`, "utf8")));
}

// Runs in the page. It returns what does not look as the state demands.
function findWrongLooks(state) {
  const wrong = [];
  const box = banner.getBoundingClientRect();
  const [red, green] = getComputedStyle(banner).backgroundColor.match(/\d+/g).map(Number);
  const isRed = box.height > 0 && box.top >= 0 && box.bottom <= innerHeight && red > 3 * green;
  if (isRed !== (state === "stale")) wrong.push(`red banner: ${isRed}`);
  const { opacity, filter } = getComputedStyle(main);
  const isDimmed = opacity < 0.6 && filter === "grayscale(1)";
  const isManual = location.pathname.startsWith("/console/docs");
  if (isDimmed !== (state === "stale" && !isManual)) wrong.push(`dimmed: ${isDimmed}`);
  for (const good of main.querySelectorAll(".good")) {
    const isStruck = getComputedStyle(good).textDecorationLine === "line-through";
    if (isStruck !== (state === "stale")) wrong.push(`${good.textContent} struck out: ${isStruck}`);
  }
  return wrong;
}
