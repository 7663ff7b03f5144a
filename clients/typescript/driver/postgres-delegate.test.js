// What the shared contract cannot express about a delegate at PostgreSQL. bank_a is the delegate, and its server has no slots.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";

import { AbortedError, connect, retryable } from "@gavel-tx/client";
import pg from "pg";

import { banks, createAccount, observeCalls, openLibrary, startProxies, urls } from "./bank.js";

/** `intercept` runs before each call to the coordinator. */
async function openBank(t, name = "pg", intercept = /** @type {Function} */ (() => undefined)) {
  const [a, b, account] = [await openLibrary(t, name, urls[0], 1), await openLibrary(t, "pg", urls[1], 1), await createAccount()];
  const url = await observeCalls(t, intercept);
  const gavel = connect({ bank_a: a.db, bank_b: b.db }, { url });
  t.after(() => gavel.close());
  const transfer = (rest) => gavel.transaction(banks, () => b.run(account.increment).then(() => a.run(account.increment)).then(rest));
  return { ...account, a, b, gavel, transfer };
}

/** Returns a client that is not registered. */
async function openClient(t, connectionString) {
  const client = new pg.Client({ connectionString });
  await client.connect();
  t.after(() => client.end());
  return client;
}

async function runManually(tx, resource, client, statement) {
  for (const text of ["BEGIN", ...(await tx.beginStatements(resource)), statement, ...(await tx.prepareStatements(resource))]) await client.query(text);
}

test("Sequelize's findOrCreate works", async (t) => {
  const { a, transfer, readBalances } = await openBank(t, "sequelize");
  const findOrCreate = async (id) => (await a.db.models.acct.findOrCreate({ where: { id }, defaults: { bal: 0 } }))[1];
  const id = randomUUID();
  assert.deepEqual([await transfer(() => findOrCreate(id)), await transfer(() => findOrCreate(id))], [true, false]);
  assert.deepEqual(await readBalances(), [2, 2]);
});

test("an error of the COMMIT has the library's class", async (t) => {
  const { a, transfer, readBalances } = await openBank(t, "sequelize");
  const error = await transfer(() => a.run("DECLARE held CURSOR WITH HOLD FOR SELECT refuse('23505')")).catch((error) => error);
  assert.deepEqual([error instanceof AbortedError, error.sqlstate, a.library.classify(error)], [true, "23505", "integrity"]);
  assert.deepEqual(await readBalances(), [0, 0]);
});

test("a connection with cached plans takes the same role for each marker, and keeps none", async (t) => {
  const { a, transfer, readBalances } = await openBank(t);
  for (let i = 0; i < 6; i++) await transfer(() => a.run("SET LOCAL ROLE tenant"));
  const { rows } = await a.db.query("SELECT current_user, count(*)::int FROM pg_prepared_statements WHERE statement ~ 'INTO gavel.marker'");
  assert.deepEqual([rows, await readBalances()], [[{ current_user: "app", count: 1 }], [6, 6]]);
});

test("the delegate asks for no slot", async (t) => {
  const reserved = [];
  const url = await startProxies(t, async (method, body, forward) => {
    if (method === "AwaitDeadlock") return new globalThis.Response("", { status: 502 });
    if (body.preparing) reserved.push(body.resources);
    const answer = await forward();
    return method === "BeginTransaction" && answer.ok ? globalThis.Response.json({ ...(await answer.json()), ask: true }) : answer;
  });
  const [a, b, { increment }] = [await openLibrary(t, "pg"), await openLibrary(t, "pg", urls[1]), await createAccount()];
  const gavel = connect({ bank_a: a.db, bank_b: b.db }, { url });
  t.after(() => gavel.close());
  await gavel.transaction(banks, () => Promise.all([a.run(increment), b.run(increment)]));
  assert.deepEqual([...new Set(reserved.flat())], ["bank_b"]);
});

test("after a failover, the driver's code is a serialization failure", async (t) => {
  const url = await startProxies(t, async (method, _, forward) => {
    if (method === "AwaitDeadlock") return new globalThis.Response("", { status: 502 });
    const answer = await forward();
    if (method !== "CommitTransaction" || !answer.ok) return answer;
    const body = await answer.json();
    if (body.grant) body.grant.at.position.timeline = 7;
    return globalThis.Response.json(body);
  });
  const [a, b, { increment, readBalances }] = [await openLibrary(t, "pg"), await openLibrary(t, "pg", urls[1]), await createAccount()];
  const gavel = connect({ bank_a: a.db, bank_b: b.db }, { url });
  t.after(() => gavel.close());
  const transfer = gavel.transaction(banks, () => Promise.all([a.run(increment), b.run(increment)]));
  await assert.rejects(transfer, { code: "40001", sqlstate: "40001", retryable: true, message: /has failed over/ });
  assert.deepEqual(await readBalances(), [0, 0]);
});

test("a client that is late for its marker cannot commit", async (t) => {
  const admin = await openClient(t, process.env.ADMIN_A);
  const abort = (id) => admin.query("INSERT INTO gavel.marker (txid) VALUES ($1) ON CONFLICT DO NOTHING", [id]);
  const { transfer, readBalances } = await openBank(t, "pg", (_, body) => body.delegate && abort(body.transactionId));
  await assert.rejects(transfer(), (error) => error instanceof AbortedError && error.sqlstate === "" && /was decided before/.test(error.message));
  assert.deepEqual(await readBalances(), [0, 0]);
});

test("a role that may not write markers gets the cure", async (t) => {
  const admin = await openClient(t, process.env.ADMIN_A);
  const { transfer, readBalances } = await openBank(t);
  await admin.query("REVOKE INSERT ON gavel.marker FROM app");
  try {
    await assert.rejects(transfer(), { sqlstate: "42501", message: /gavel init markers/ });
  } finally {
    await admin.query("GRANT INSERT ON gavel.marker TO app");
  }
  assert.deepEqual(await readBalances(), [0, 0]);
});

test("a branch that has become read-only names the cause and the restart", async (t) => {
  const { a, transfer, readBalances } = await openBank(t);
  await assert.rejects(transfer(() => a.run("SET TRANSACTION READ ONLY")), { sqlstate: "55000", message: /is read-only.*restart/ });
  assert.deepEqual(await readBalances(), [0, 0]);
});

test("statement lists work at the other database", async (t) => {
  const [{ a, gavel, increment, readBalances }, client] = [await openBank(t), await openClient(t, urls[1])];
  await gavel.transaction(banks, (tx) => a.run(increment).then(() => runManually(tx, "bank_b", client, increment)));
  assert.deepEqual(await readBalances(), [1, 1]);
});

test("statement lists at the delegate name the cause and the restart", async (t) => {
  const [{ b, gavel, increment, readBalances }, client] = [await openBank(t), await openClient(t, urls[0])];
  const transfer = gavel.transaction(banks, (tx) => b.run(increment).then(() => runManually(tx, "bank_a", client, increment)));
  await assert.rejects(transfer, (error) => !retryable(error) && /the program prepares it.*restart/.test(String(error)));
  assert.deepEqual(await readBalances(), [0, 0]);
});
