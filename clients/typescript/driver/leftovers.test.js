// What ends at COMMIT ends with its inner transaction. TestTypeScriptSettings runs this file with real servers.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { connect } from "@gavel-tx/client";

import { openLibrary } from "./bank.js";

/** Returns a registered pool of pg. `local` returns the first value of its last step. */
async function open(t, size = 4) {
  const { library, db, run } = await openLibrary(t, "pg", undefined, size);
  const gavel = connect({ bank_a: db });
  t.after(() => gavel.close());
  const local = async (...steps) => {
    let last;
    await library.local(db, async (client) => {
      for (const step of steps) last = await (typeof step === "string" ? client.query(step) : step());
    });
    return Object.values(/** @type {{ rows?: object[] }} */ (last ?? {}).rows?.[0] ?? {})[0];
  };
  return { db, run, local, transaction: (work) => gavel.transaction(["bank_a"], work) };
}

/** Returns a registered instance of Knex, whose callbacks show that work is nested. */
async function openNested(t) {
  const { db } = await openLibrary(t, "knex");
  const gavel = connect({ bank_a: db });
  t.after(() => gavel.close());
  return { gavel, local: (text, then = () => Promise.resolve()) => db.transaction((trx) => trx.raw(text).then(then)) };
}

const [fill, sum] = [(amount) => `INSERT INTO batch VALUES (${amount})`, "SELECT sum(amount)::int FROM batch"];

for (const clause of ["DROP", "DELETE ROWS"]) {
  const create = `CREATE TEMP TABLE IF NOT EXISTS batch (amount int) ON COMMIT ${clause}`;

  test(`ON COMMIT ${clause} applies at the end of each helper`, async (t) => {
    const { transaction, local } = await open(t);
    const stage = (amount) => local(create, fill(amount), sum);
    assert.deepEqual(await transaction(async () => [await stage(20), ...(await Promise.all([10, 5].map(stage)))]), [20, 10, 5]);
  });

  test(`a nested helper cannot share a table with ON COMMIT ${clause}`, async (t) => {
    const { gavel, local } = await openNested(t);
    await assert.rejects(gavel.transaction(["bank_a"], () => local(create, () => local(create))), /needs the temporary table batch/);
  });
}

test("a write empties a table that the block has created, and a table without a clause keeps its rows", async (t) => {
  for (const [clause, want] of Object.entries({ "DELETE": 10, "PRESERVE": 30 })) {
    const { transaction, run, local } = await open(t);
    const work = () => run(`CREATE TEMP TABLE batch (amount int) ON COMMIT ${clause} ROWS`).then(() => local(fill(20))).then(() => local(fill(10), sum));
    assert.equal(await transaction(work), want);
  }
});

test("rows that a helper leaves in an older temporary table are not used", async (t) => {
  const { transaction, run, local } = await open(t, 1);
  await run("CREATE TEMP TABLE batch (amount int) ON COMMIT DELETE ROWS");
  assert.equal(await transaction(() => local(fill(20)).then(() => local("TRUNCATE batch", fill(10), sum))), 10);
  await assert.rejects(transaction(() => local(fill(20)).then(() => local(fill(10), sum))), /has left rows/);
});

test("a rollback to another helper's savepoint cannot bring a dropped table back", async (t) => {
  const { transaction, db } = await open(t);
  await assert.rejects(transaction(async () => {
    const [first, second] = [await db.connect(), await db.connect()];
    for (const text of ["BEGIN", "CREATE TEMP TABLE batch () ON COMMIT DROP"]) await first.query(text);
    for (const text of ["BEGIN", "SAVEPOINT s"]) await second.query(text);
    await first.query("COMMIT");
    for (const text of ["ROLLBACK TO s", "COMMIT"]) await second.query(text);
  }), /has undone concurrent work/);
});

test("a cursor and the modes of constraints end with their helper", async (t) => {
  const [{ transaction, run, local }, table] = [await open(t), `seat_${randomUUID().slice(0, 8)}`];
  await run(`CREATE TABLE ${table} (number int UNIQUE DEFERRABLE INITIALLY DEFERRED)`);
  const fetch = (value) => local(`DECLARE page CURSOR FOR SELECT ${value}`, () => sleep(5), "FETCH page");
  await transaction(async () => {
    assert.deepEqual(await Promise.all([1, 2].map(fetch)), [1, 2]);
    await local("SET CONSTRAINTS ALL IMMEDIATE");
    await local(`INSERT INTO ${table} VALUES (1), (1)`, `DELETE FROM ${table}`);
  });
});
