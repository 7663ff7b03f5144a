// Late and repeated registration, spies, and the hooks and exits of the driver's libraries. TestTypeScriptRegistration runs
// this file with real servers.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";

import { AbortedError, connect } from "@gavel-tx/client";

import { banks, createAccount, fail, openLibrary, recordWarnings, urls } from "./bank.js";
import { closers } from "./libraries/common.js";

// These tests come first, because a class is patched only once.
const spied = {
  kysely: (db) => [Object.getPrototypeOf(db.getExecutor()), "provideConnection"],
  knex: (db) => [Object.getPrototypeOf(db.client), "acquireConnection"],
  pg: (db) => [db, "connect"],
};
for (const [name, findMethod] of Object.entries(spied)) {
  test(`${name}: work joins after the end of a spy from before register`, async (t) => {
    const [{ db, run }, { increment, readBalances }] = [await openLibrary(t, name), await createAccount()];
    const [owner, method] = findMethod(db);
    const spyOn = () => t.mock.method(owner, method).mock;
    const first = spyOn();
    const gavel = connect({ bank_a: db });
    const rollBack = () => assert.rejects(gavel.transaction(banks, () => run(increment).then(fail)), RangeError);
    first.restore();
    const second = spyOn();
    await rollBack();
    const warnings = recordWarnings(t);
    await gavel.transaction(banks, async () => second.restore());
    assert.match(warnings.join(), /restore spies/);
    first.restore();
    await rollBack();
    assert.deepEqual(await readBalances(), [0, 0]);
  });
}

for (const name of Object.keys(closers)) {
  test(`${name}: the first register applies to all running transactions`, async (t) => {
    const [a, b, gavel] = [await openLibrary(t, name), await openLibrary(t, name, urls[1]), connect()];
    const { increment, readBalances } = await createAccount();
    const transfer = (last) => gavel.transaction([], async (tx) => {
      await tx.join("bank_a", a.db);
      gavel.register({ bank_a: a.db, bank_b: b.db });
      await a.run(increment);
      await gavel.transaction(["bank_b"], () => b.run(increment));
      await last?.();
    });
    await Promise.all([assert.rejects(transfer(fail), RangeError), assert.rejects(transfer(fail), RangeError), transfer()]);
    const late = connect();
    await late.transaction([], (tx) => Promise.all([tx.join("bank_a", a.db), late.register({ bank_a: a.db })]));
    assert.deepEqual(await readBalances(), [1, 1]);
  });

  test(`${name}: a replaced instance and its replacement both join`, async (t) => {
    const [old, fresh, { increment, readBalances }] = [await openLibrary(t, name), await openLibrary(t, name), await createAccount()];
    const gavel = connect({ bank_a: old.db });
    const replace = (before, after) => gavel.transaction(banks, async () => {
      await before.run(increment);
      gavel.register({ bank_a: fresh.db });
      await after.run(increment).catch(() => undefined);
    });
    await assert.rejects(replace(old, fresh), { retryable: true, message: /was replaced/ });
    gavel.register({ bank_a: old.db });
    await replace(old, old);
    for (const { run } of [old, fresh]) await assert.rejects(gavel.transaction(banks, () => run(increment).then(fail)), RangeError);
    assert.deepEqual(await readBalances(), [2, 0]);
  });
}

test("a hook on the executionPromise of a joined Knex waits for the outcome, and can query", async (t) => {
  const [{ db, run }, { increment, readBalances }] = [await openLibrary(t, "knex"), await createAccount()];
  const gavel = connect({ bank_a: db });
  const hooks = [];
  const work = (last) => gavel.transaction(banks, (tx) => db.transaction(async (trx) => {
    const { executionPromise } = /** @type {import("knex").Knex.Transaction} */ (await tx.join("bank_a"));
    hooks.push(gavel.detached(() => executionPromise.then(() => run(increment).then(() => "commit"), () => "rollback")));
    await trx.raw(increment);
  }).then(last));
  await assert.rejects(work(fail), RangeError);
  await assert.rejects(work(() => run("INSERT INTO conflict DEFAULT VALUES")), AbortedError);
  await work();
  assert.deepEqual([await Promise.all(hooks), await readBalances()], [["rollback", "rollback", "commit"], [2, 0]]);
});

test("an awaited executionPromise of Knex waits only for its inner transaction", async (t) => {
  const [{ db, run }, { increment, readBalances }] = [await openLibrary(t, "knex"), await createAccount()];
  const [gavel, warnings] = [connect({ bank_a: db }), recordWarnings(t)];
  await assert.rejects(gavel.transaction(banks, async () => {
    const trx = await db.transaction();
    const next = trx.executionPromise.then(() => run(increment));
    await trx.commit();
    await trx.executionPromise;
    await next;
    await fail();
  }), RangeError);
  assert.match(warnings.join(), /executionPromise.*tx.join/);
  assert.deepEqual(await readBalances(), [0, 0]);
});

test("Knex's executionPromise can be awaited through then, catch, finally, Promise.all and a wrapper", async (t) => {
  const [{ db }, { increment, readBalances }] = [await openLibrary(t, "knex"), await createAccount()];
  const forms = [(p) => p.then(() => 1), (p) => p.catch(fail), (p) => p.finally(() => 1), (p) => Promise.all([p]), async (p) => p];
  forms.push((p) => new Promise((resolve, reject) => p.then(() => resolve(1), reject)));
  await connect({ bank_a: db }).transaction(banks, async () => {
    for (const form of forms) {
      const trx = await db.transaction();
      trx.raw(increment).then(trx.commit);
      await form(trx.executionPromise);
    }
  });
  assert.deepEqual(await readBalances(), [forms.length, 0]);
});

test("Sequelize's null joins with a warning without useCLS", async (t) => {
  const [{ db }, { increment, readBalances }] = [await openLibrary(t, "sequelize"), await createAccount()];
  const [gavel, warnings] = [connect({ bank_a: db }), recordWarnings(t)];
  await assert.rejects(gavel.transaction(banks, () => db.query(increment, { transaction: null }).then(fail)), RangeError);
  assert.match(warnings.join(), /gavel.detached/);
  assert.deepEqual(await readBalances(), [0, 0]);
});

test("Sequelize's null, detached and separate leave a transaction of useCLS", async (t) => {
  const [{ db }, left, joined] = [await openLibrary(t, "sequelize"), await createAccount(), await createAccount()];
  const [gavel, storage, { acct }] = [connect({ bank_a: db }), new AsyncLocalStorage(), db.models];
  t.after(() => delete db.Sequelize._cls);
  db.Sequelize.useCLS({
    bind: (run) => run, run: (run) => storage.run(new Map(storage.getStore()), run),
    get: (key) => storage.getStore()?.get(key), set: (key, value) => storage.getStore()?.set(key, value),
  });
  const add = ({ id }, options = {}) => acct.update({ bal: db.literal("bal + 1") }, { where: { id }, ...options });
  const where = { id: `${left.id} new`, bal: 0 };
  await assert.rejects(gavel.transaction(banks, () => db.transaction(async (transaction) => {
    await add(left, { transaction: null });
    await acct.findOrCreate({ where, transaction: null });
    await db.transaction({ transaction }, () => gavel.detached(() => add(left)));
    await gavel.transaction(banks, () => add(left), { separate: true });
    await gavel.detached(() => add(joined, { transaction }));
    await add(joined).then(fail);
  })), RangeError);
  assert.deepEqual([await left.readBalances(), await joined.readBalances(), await acct.count({ where })], [[3, 0], [0, 0], 1]);
});
