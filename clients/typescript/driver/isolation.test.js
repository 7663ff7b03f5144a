// The global levels that use snapshots. TestTypeScriptIsolation runs this file with real servers.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";

import { connect, InDoubtError, retryable, sqlstate } from "@gavel-tx/client";

import { banks, createAccount, fail, openLibrary, recordWarnings, startProxies, urls } from "./bank.js";
import { closers, openPool } from "./libraries/common.js";

const isConflict = (error) => sqlstate(error) === "40001" && retryable(error);

async function openBank(t, options = {}, name = "pg") {
  const [a, b, account] = [await openLibrary(t, name), await openLibrary(t, name, urls[1]), await createAccount()];
  const gavel = connect({ bank_a: a.db, bank_b: b.db }, { globalIsolation: "serializable", ...options });
  const run = (work, more = {}) => gavel.transaction(banks, work, more);
  const select = `SELECT bal::int FROM acct WHERE id = '${account.id}'`;
  const read = async (db) => (await db.query(select)).rows[0].bal;
  const transfer = () => run(() => a.run(account.increment).then(() => b.run(account.increment)), { separate: true });
  return { ...account, gavel, a, b, run, select, read, transfer };
}

for (const name of Object.keys(closers)) {
  test(`${name}: write skew across databases fails, and a reader cannot write`, async (t) => {
    const { a, b, run, select, increment, readBalances } = await openBank(t, {}, name);
    await assert.rejects(run(async () => {
      await a.run(select);
      await run(() => b.run(select).then(() => a.run(increment)), { separate: true });
      await b.run(increment);
    }), isConflict);
    await assert.rejects(run(() => a.run(increment), { readOnly: true }), (error) => sqlstate(error) === "25006");
    await run(() => a.library.local(a.db, (tx) => a.library.sql(tx, increment)), { globalIsolation: "strict" });
    assert.deepEqual(await readBalances(), [2, 0]);
  });
}

test("a sole branch that only read is validated", async (t) => {
  const { gavel, a, read, transfer } = await openBank(t);
  await assert.rejects(gavel.transaction(["bank_a"], () => read(a.db).then(transfer)), isConflict);
});

test("a job that ON CONFLICT skips is not lost", async (t) => {
  const { a, b, id, run, increment } = await openBank(t);
  const enqueue = () => b.db.query("INSERT INTO ledger VALUES ($1) ON CONFLICT DO NOTHING", [id]);
  await enqueue();
  let attempts = 0;
  const runJob = () => b.db.query("DELETE FROM ledger WHERE transfer = $1", [id]).then(() => a.run(increment));
  await run(async () => {
    await enqueue();
    if (attempts++ === 0) await run(runJob, { separate: true });
    await a.run(increment);
  }, { retries: 5 });
  assert.equal((await b.db.query("SELECT FROM ledger WHERE transfer = $1", [id])).rowCount, 1);
  await run(runJob);
});

for (const globalIsolation of /** @type {const} */ (["repeatable read", "strict", "serializable"])) {
  test(`${globalIsolation}: no attempt sees half a transfer, and a report has no conflict`, async (t) => {
    const { a, b, run, read, transfer } = await openBank(t);
    const readAround = async (join) => {
      const first = await read(await join("bank_a", a.db));
      await transfer();
      const second = await join("bank_b", b.db);
      await second.query("SAVEPOINT s");
      assert.equal(await read(second), first);
    };
    await run(() => readAround((_, db) => db), { globalIsolation, readOnly: true });
    await assert.rejects(run(() => readAround((_, db) => db).then(fail), { globalIsolation }), RangeError);
    await connect().transaction(banks, (tx) => readAround(tx.join.bind(tx)), { globalIsolation, readOnly: true });
  });
}

test("more callers than connections finish", async (t) => {
  const { increment, read, readBalances } = await openBank(t);
  const [a, b] = urls.map((url) => openPool(url, 2));
  t.after(() => Promise.all([a.end(), b.end()]));
  const gavel = connect({ bank_a: a, bank_b: b }, { globalIsolation: "serializable" });
  await Promise.all(Array.from({ length: 8 }, () => [
    gavel.transaction(["bank_b", "bank_a"], () => b.query(increment).then(() => a.query(increment)), { retries: 100 }),
    gavel.transaction([], async () => assert.equal(await read(a), await read(b)), { readOnly: true }),
  ]).flat());
  assert.deepEqual(await readBalances(), [8, 8]);
});

test("writers and readers run inside a named lock", async (t) => {
  const { gavel, a, id, run, read, transfer } = await openBank(t);
  await gavel.lock(id, transfer);
  await gavel.lock(id, transfer);
  assert.equal(await gavel.lock(id, () => run(() => read(a.db), { readOnly: true })), 2);
  await assert.rejects(gavel.lock(id, () => connect({}, { globalIsolation: "strict" }).transaction(banks, fail)), /gavel.register/);
});

test("a failed start is repeated, and then is a conflict", async (t) => {
  let faults = [];
  const url = await startProxies(t, async (method, _, forward) => {
    const answer = await forward();
    if (method !== "OpenSnapshots" || !answer.ok) return answer;
    const body = await answer.json();
    Object.assign(body.snapshots[1], faults.pop());
    return Response.json(body);
  });
  const { run, transfer, readBalances } = await openBank(t, { url });
  faults = [{ name: "0-0-1" }, { text: "3:3:" }, { text: "3:3:" }];
  await assert.rejects(run(fail), isConflict);
  faults = [{ name: "0-0-1" }];
  await transfer();
  assert.deepEqual(await readBalances(), [1, 1]);
});

test("the lease ends after the last import, or with the transaction", { timeout: 120_000 }, async (t) => {
  const events = new EventTarget();
  const url = await startProxies(t, (method, _, forward) => forward().finally(() => events.dispatchEvent(new Event(method))));
  const { a, run } = await openBank(t, { url });
  const released = once(events, "ReleaseSnapshots");
  await run(() => released);
  const gavel = connect({}, { url, globalIsolation: "strict" });
  await Promise.all([once(events, "ReleaseSnapshots"), gavel.transaction(banks, (tx) => tx.join("bank_a", a.db))]);
});

test("each level requests its snapshots", async (t) => {
  const levels = new Set();
  const url = await startProxies(t, (method, { level }, forward) => {
    if (method === "OpenSnapshots") levels.add(level.replace("SNAPSHOT_LEVEL_", ""));
    return forward();
  });
  const { a, run, read } = await openBank(t, { url });
  for (const globalIsolation of ["repeatable read", "strict", "serializable"]) await run(() => read(a.db), { globalIsolation });
  await run(() => read(a.db), { readOnly: true });
  assert.deepEqual([...levels], ["REPEATABLE_READ", "STRICT", "SERIALIZABLE", "SERIALIZABLE_READ_ONLY"]);
});

test("a writer cannot use a read-only resource", async (t) => {
  const url = await startProxies(t, async (method, _, forward) => {
    const answer = await forward();
    const body = await answer.json();
    if (method === "BeginTransaction" && answer.ok) body.branches[1].readOnly = true;
    return Response.json(body, { status: answer.status });
  });
  await assert.rejects((await openBank(t, { url })).run(fail), /cannot validate reads/);
});

test("work that would break the level is refused", async (t) => {
  const { gavel, a, b, id, run, increment, readBalances } = await openBank(t);
  const refuse = (work, advice, options = {}) => assert.rejects(run((tx) => a.run(increment).then(() => work(tx)), options), advice);
  await assert.rejects(gavel.transaction(["bank_a"], () => a.run(increment).then(() => b.run(increment)).catch(() => 0)), /no snapshot/);
  await refuse(fail, /each branch at SERIALIZABLE/, { isolation: "read committed" });
  await refuse(fail, /readOnly needs/, { globalIsolation: "none", readOnly: true });
  await refuse(() => gavel.wrapFetch(/** @type {typeof fetch} */ (fail))("/").catch(() => 0), /cannot include a service/);
  await refuse(() => gavel.lock(id, fail), /within the lock/);
  await refuse((tx) => tx.beginStatements("bank_b"), /use tx.join/);
  await refuse(() => b.run("SET TRANSACTION READ ONLY"), /readOnly: true/);
  await refuse(() => b.run("SET TRANSACTION ISOLATION LEVEL READ COMMITTED"), { code: "25001" });
  await refuse(() => b.run("SET LOCAL ROLE gavel_owner"), /gavel init with --application/);
  for (const globalIsolation of ["read committed", "serializable"]) {
    await refuse(() => run(fail, { globalIsolation }), /inner transaction/, { globalIsolation: "strict" });
  }
  await assert.rejects(gavel.execute([{ resource: "bank_a", sql: increment }]), /execute has no globalIsolation/);
  const [unregistered, client] = [connect({}, { globalIsolation: "strict" }), await a.db.connect()];
  await client.query("BEGIN");
  await assert.rejects(unregistered.transaction(banks, (tx) => tx.join("bank_a", client)).finally(() => client.release()), /its BEGIN/);
  await assert.rejects(unregistered.transaction([], fail), /names of all databases/);
  assert.deepEqual(await readBalances(), [0, 0]);
});

test("a service with such a level refuses a caller's transaction", async (t) => {
  const [middleware, caller] = [(await openBank(t)).gavel.middleware(), connect()];
  const server = createServer((request, response) => middleware(request, response, () => response.end()));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => (server.close(), server.closeAllConnections()));
  const url = `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}`;
  await assert.rejects(caller.transaction([], () => caller.wrapFetch(fetch)(url)), /answered 500/);
});

test("a local level across databases and a late table lock cause warnings", async (t) => {
  const [{ a, b, run, select }, warnings] = [await openBank(t), recordWarnings(t)];
  const local = { globalIsolation: "none", isolation: "serializable" };
  await run(() => a.run(select), local);
  assert.equal(warnings.length, 0);
  for (let i = 0; i < 2; i++) await run(() => a.run(select).then(() => b.run(select)), local);
  await run(() => a.run("LOCK TABLE seat IN SHARE MODE"), { globalIsolation: "strict" });
  assert.deepEqual(warnings.map((text) => /each database alone|follows the snapshot/.exec(text)?.[0]), ["each database alone", "follows the snapshot"]);
});

test("a conflict is retried although the function throws its own error", async (t) => {
  const { a, run } = await openBank(t, { globalIsolation: "none" });
  const countAttempts = async (code, options = {}) => {
    const work = t.mock.fn(() => a.run(`SELECT refuse('${code}')`).catch(() => Promise.reject(new RangeError("busy", options))));
    await assert.rejects(run(work, { retries: 1 }), RangeError);
    return work.mock.callCount();
  };
  assert.deepEqual([await countAttempts("40001"), await countAttempts("40P01"), await countAttempts("55P03")], [2, 2, 1]);
  assert.equal(await countAttempts("40001", { cause: new InDoubtError("a separate transaction may have committed", {}) }), 1);
});

for (const mode of ["production", "localCommits", "begin"]) {
  test(`${mode}: an inner transaction is readOnly only within a reader`, async (t) => {
    const { gavel, a, run, read, increment, readBalances } = await openBank(t);
    const report = (work) => run(work, { readOnly: true });
    process.env.NODE_ENV = "test";
    await gavel.testing[mode]?.();
    try {
      if (mode !== "begin") await assert.rejects(report(() => a.run(increment)), (error) => sqlstate(error) === "25006");
      await assert.rejects(run(() => report(() => a.run(increment))), /cannot turn on readOnly/);
      assert.equal(await report(() => run(() => report(() => read(a.db)))), 0);
    } finally {
      await gavel.testing.rollback();
    }
    assert.deepEqual(await readBalances(), [0, 0]);
  });
}
