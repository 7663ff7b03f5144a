// What the tests with an account at both banks share.
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { after } from "node:test";

import { closers, openPool } from "./libraries/common.js";

export const banks = ["bank_a", "bank_b"];
export const urls = [process.env.BANK_A ?? "", process.env.BANK_B ?? ""];
export const fail = () => Promise.reject(new RangeError("the application failed"));

const observers = urls.map((url) => openPool(url));
after(() => Promise.all(observers.map((pool) => pool.end())));

/** Creates an empty account at both banks. */
export async function createAccount() {
  const id = randomUUID();
  for (const pool of observers) await pool.query(`INSERT INTO acct VALUES ('${id}', 0)`);
  const readBalance = async (pool) => {
    const result = await pool.query(`SELECT bal FROM acct WHERE id = '${id}'`);
    return Number((result.rows ?? result[0])[0].bal);
  };
  return { id, increment: `UPDATE acct SET bal = bal + 1 WHERE id = '${id}'`, readBalances: () => Promise.all(observers.map(readBalance)) };
}

/** Opens an instance of a library until the end of a test. */
export async function openLibrary(t, name, url = urls[0], size = /** @type {number | undefined} */ (undefined)) {
  const { library } = await import(`./libraries/${name}.js`);
  const db = await library.open(url, size);
  t.after(() => closers[name](db));
  return { library, db, run: async (text) => await library.sql(library.direct?.(db) ?? db, text) };
}

/** Returns the list that receives the warnings of a test. */
export function recordWarnings(t) {
  const warnings = /** @type {string[]} */ ([]);
  t.mock.method(process, "emitWarning", (warning) => warnings.push(String(warning)));
  return warnings;
}

/** Is `startProxies` for a function that only runs before each call. */
export function observeCalls(t, observe) {
  return startProxies(t, async (method, body, forward) => {
    // The proxy does not pass the end of this call on, so the call would outlast the test.
    if (method === "AwaitDeadlock") return new globalThis.Response("", { status: 502 });
    await observe(method, body);
    return forward();
  });
}

/** Returns the URLs of a proxy for each coordinator. `handle` gets the method, the body and a function that forwards the call. */
export function startProxies(t, handle) {
  return Promise.all(String(process.env.GAVEL_URL).split(",").map(async (target) => {
    const server = createServer(async (request, response) => {
      const body = await text(request);
      const forward = () => fetch(target + request.url, { method: "POST", headers: { "content-type": "application/json" }, body });
      const answer = await handle(request.url?.split("/").at(-1), JSON.parse(body), forward);
      response.writeHead(answer.status).end(await answer.text());
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => (server.close(), server.closeAllConnections()));
    return `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}`;
  }));
}
