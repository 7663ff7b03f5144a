// Looks at the console of a coordinator as a person does, and prints a line for each fault:
//
//   node console.mjs pages URL PATH…       every page, on a phone and, dark, on a desk
//   node console.mjs keys URL              the keys, and what works without scripts
//   node console.mjs stale URL PID PATH…   cuts off, freezes and at last kills the coordinator PID;
//                                          each page must say that it is out of date
//   node console.mjs verdict URL NAME      the overview says that all is well if NAME is "well", and
//                                          otherwise shows an incident
//   node console.mjs signin URL FILE       signs in with the token in FILE, and signs out
//   node console.mjs act URL PATH          rolls the transaction at PATH back
//   node console.mjs drop URL              locks and messages; drops the dead message 1
//   node console.mjs way URL WORDS TEXT…   clicks on links with these texts, of which * is the first
//                                          entry of a page; in the end the page must have the WORDS
//
// If SCREENSHOTS names a directory, it gets a picture of each page that is checked.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { chromium } from "playwright-core";
import { dropMessage } from "./queues.mjs";
import { checkStalePages } from "./stale.mjs";

const [what, base, ...rest] = process.argv.slice(2);
const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
let faults = 0;

function fault(...words) {
  faults++;
  console.log(...words);
}

// Without these, Chromium asks its makers for updates.
const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM,
  args: ["--disable-background-networking", "--disable-component-update", "--disable-sync",
    "--no-first-run", "--disable-quic"],
});

// A page in which nothing may fail, and no other address be asked but LOGIN, which signs users in.
async function open(options = {}) {
  const context = await browser.newContext({ ignoreHTTPSErrors: true, ...options });
  const page = await context.newPage();
  page.on("console", (m) => { if (m.type() === "error") fault(page.url(), m.text()); });
  page.on("pageerror", (e) => fault(page.url(), e.message));
  page.on("request", (r) => {
    if (![base, process.env.LOGIN ?? base].some((at) => r.url().startsWith(at))) {
      fault(page.url(), "asks", r.url());
    }
  });
  page.on("dialog", (d) => fault(page.url(), "runs a script of a user:", d.message()));
  return page;
}

async function check(page, kind) {
  await page.evaluate(axe);
  // The clock stands still meanwhile, or a slow machine would dim the page.
  const { violations } = await page.evaluate(async () => {
    const [now, frozen] = [Date.now, Date.now()];
    Date.now = () => frozen;
    document.dispatchEvent(new Event("visibilitychange"));
    const enabled = document.body.dataset.freshness !== "stale";
    return globalThis.axe.run({ rules: { "color-contrast": { enabled } } })
      .finally(() => { Date.now = now; });
  });
  for (const v of violations) {
    fault(page.url(), kind, v.id, v.nodes.map((n) => `${n.html} ${n.failureSummary}`).join("\n"));
  }
  await checkFit(page);
  if (process.env.SCREENSHOTS) {
    const name = `${new URL(page.url()).pathname} ${kind}`.replace(/\W+/g, "-");
    await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name.slice(1)}.png`, fullPage: true });
  }
}

async function checkFit(page) {
  const at = `${page.url()} at ${page.viewportSize().width} pixels`;
  const over = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
  if (over > 0) fault(at, `is ${over} pixels too wide`);
  for (const text of await page.evaluate(findHidden)) fault(at, "hides", text);
}

// Runs in the page. It returns the tabs and failed steps that are off the screen or covered.
function findHidden() {
  const search = document.getElementById("find").getBoundingClientRect();
  const isHidden = (element) => {
    const box = element.getBoundingClientRect();
    return box.width === 0 || box.left < 0 || box.right > innerWidth ||
      box.right > search.left && box.left < search.right &&
      box.bottom > search.top && box.top < search.bottom;
  };
  const tabs = [...document.querySelectorAll(".top nav a")].filter(isHidden);
  // A timeline is in the page twice, for wide and for narrow screens.
  const failed = [...document.querySelectorAll(".step.failed")];
  const drawn = failed.filter((step) => step.getBoundingClientRect().width > 0);
  return [...tabs, ...(drawn.length > 0 ? drawn.filter(isHidden) : failed)].map((e) => e.textContent);
}

async function pages(paths) {
  for (const [colorScheme, width, other] of [["light", 390, 360], ["dark", 1280, 1000]]) {
    const page = await open({ colorScheme });
    for (const path of paths) {
      await page.setViewportSize({ width, height: 800 });
      await page.goto(base + path);
      await page.$$eval("details", (all) => all.forEach((d) => { d.open = true; }));
      await check(page, `${colorScheme}, ${width} pixels wide`);
      await page.setViewportSize({ width: other, height: 800 });
      await checkFit(page);
    }
    await page.context().close();
  }
}

async function expect(page, wanted, found) {
  if (found !== wanted) fault(page.url(), `has ${JSON.stringify(found)}, not ${JSON.stringify(wanted)}`);
}

const focused = (page) => page.evaluate(() => {
  const at = document.activeElement;
  return at.id || at.getAttribute("href") || at.tagName;
});

async function keys() {
  const page = await open();
  await page.goto(base + "/console/transactions");
  const entries = await page.$$eval("a[data-entry]", (all) => all.map((a) => a.getAttribute("href")));
  await page.keyboard.press("Tab");
  await expect(page, "#main", await focused(page));
  for (const [key, to] of [["j", entries[0]], ["j", entries[1]], ["k", entries[0]], ["/", "find"]]) {
    await page.keyboard.press(key);
    await expect(page, to, await focused(page));
  }
  const ring = await page.$eval("#find", (e) => getComputedStyle(e).outlineStyle);
  await expect(page, "solid", ring);
  await page.keyboard.type("<script>j?");
  await page.keyboard.press("Enter");
  await page.waitForURL(/label=/);
  await expect(page, "<script>j?", await page.inputValue("[name=label]"));
  await page.keyboard.press("?");
  await expect(page, true, await page.isVisible("#keys"));
  await check(page, "with its keys");
  await page.keyboard.press("Escape");
  await expect(page, false, await page.isVisible("#keys"));
  await page.goto(base + "/console/transactions");
  await page.keyboard.press("j");
  await page.keyboard.press("Enter");
  await page.waitForURL(base + entries[0]);

  // The list notices by itself that a transaction has begun, and keeps the place of its reader.
  await page.goto(base + "/console/transactions");
  await page.keyboard.press("j");
  const begun = await fetch(base + "/gavel.v1.TransactionService/BeginTransaction", {
    method: "POST", headers: { "Content-Type": "application/json" },
    body: JSON.stringify({ label: "a new one" }) });
  await expect(page, 200, begun.status);
  await page.getByText("a new one").waitFor();
  await expect(page, entries[0], await focused(page));

  // Without TLS, a browser has no navigator.clipboard.
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await page.goto(base + "/console/transactions?label=it's");
  await page.evaluate(() => {
    globalThis.realClipboard = navigator.clipboard;
    Object.defineProperty(navigator, "clipboard", { value: undefined });
  });
  await page.getByText("The same in a terminal").click();
  await page.getByRole("button", { name: "Copy" }).click();
  await expect(page, await page.textContent(".command code"),
    await page.evaluate(() => globalThis.realClipboard.readText()));

  const plain = await open({ javaScriptEnabled: false });
  await plain.goto(base + "/console/transactions");
  await expect(plain, true, await plain.getByText("a new one").isVisible());
}

async function act(path) {
  const page = await open();
  await page.goto(base + path);
  await page.getByText("Roll back…").click();
  await check(page, "before the act");
  await page.locator("button.go").click();
  // The browser itself asks for the reason.
  await expect(page, base + path + "/rollback", page.url());
  await expect(page, 0, await page.getByText("None of its changes remain").count());
  await page.fill("[name=reason]", "the client hangs");
  await page.locator("button.go").click();
  await page.getByText("None of its changes remain").waitFor();
  await check(page, "after the act");
  await page.getByText("Back to the transaction").click();
  await page.getByText("the client hangs").first().waitFor();
}

async function way(words, texts) {
  const page = await open({ viewport: { width: 360, height: 800 } });
  await page.goto(base + "/console/");
  await check(page, "overview");
  for (const text of texts) {
    const link = text === "*" ? page.locator("main a[data-entry]")
      : page.getByRole("link", { name: text, exact: true });
    await link.first().click();
  }
  await page.getByText(words).first().waitFor();
  await check(page, "at the end");
}

async function verdict(name) {
  for (const width of [390, 1280]) {
    const page = await open({ viewport: { width, height: 800 } });
    await page.goto(base + "/console/");
    await expect(page, name === "well", await page.textContent(".headline") === "All is well.");
    for (const incident of await page.locator(".alerts li").all()) {
      await expect(page, true, await incident.getByRole("button", { name: "Copy" }).isVisible());
      await expect(page, 0, await incident.locator("details[open]").count());
    }
    await check(page, `${name} ${width}`);
    await page.context().close();
  }
}

async function signIn(file) {
  const page = await open();
  await page.goto(base);
  await check(page, "signed out");
  await page.getByLabel("Token").fill(readFileSync(file, "utf8").trim());
  await page.getByRole("button", { name: "Sign in" }).click();
  await page.waitForURL(base + "/console/");
  await check(page, "signed in");
  await page.getByRole("button", { name: "Sign out" }).click();
  await page.waitForURL(base + "/console/login");
}

try {
  if (what === "signin") await signIn(rest[0]);
  if (what === "verdict") await verdict(rest[0]);
  if (what === "pages") await pages(rest);
  if (what === "keys") await keys();
  if (what === "stale") await checkStalePages({ browser, base, check, fault }, +rest[0], rest.slice(1));
  if (what === "act") await act(rest[0]);
  if (what === "drop") await dropMessage({ open, base, check });
  if (what === "way") await way(rest[0], rest.slice(1));
} catch (e) {
  fault(e.message);
}
await browser.close();
process.exitCode = faults > 0 ? 1 : 0;
