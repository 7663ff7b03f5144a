// Ordinary programs at MySQL and MariaDB. TestSampledMySQL runs this file with one server of each kind.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { promisify } from "node:util";

import { AbortedError, connect, retryable, sqlstate } from "@gavel-tx/client";
import knex from "knex";
import mysql from "mysql2/promise";

import { banks, createAccount, fail, openLibrary, recordWarnings, startProxies, urls } from "./bank.js";

process.env.NODE_ENV = "test";

async function openBank(t, name = "pg", options = {}, size = 3) {
  const sides = [await openLibrary(t, name, urls[0], size), await openLibrary(t, name, urls[1], size)];
  const [bank_a, bank_b] = sides.map(({ library, db }) => library.findSource?.(db) ?? db);
  const [gavel, account] = [connect({ bank_a, bank_b }, options), await createAccount()];
  t.after(() => gavel.close());
  const addBoth = () => Promise.all(sides.map(({ run }) => run(account.increment)));
  return { ...account, gavel, sides, addBoth, pool: bank_b, duplicate: `INSERT INTO acct VALUES ('${account.id}', 0)` };
}

const withLevel = {
  pg: async (pool, level, run) => {
    const connection = await pool.getConnection();
    await connection.query(`SET TRANSACTION ISOLATION LEVEL ${level}`);
    await connection.beginTransaction();
    await run(connection).then(() => connection.commit()).finally(() => connection.release());
  },
  knex: (db, level, run) => db.transaction(run, { isolationLevel: level }),
  kysely: (db, level, run) => db.transaction().setIsolationLevel(level).execute(run),
  drizzle: (db, level, run) => db.transaction(run, { isolationLevel: level }),
  typeorm: (db, level, run) => db.transaction(level.toUpperCase(), run),
  sequelize: (db, level, run) => db.transaction({ isolationLevel: level.toUpperCase() }, run),
};

for (const [name, runAtLevel] of Object.entries(withLevel)) {
  test(`${name}: a caught error means the same with and without gavel`, async (t) => {
    const { gavel, sides, id, duplicate, readBalances } = await openBank(t, name);
    const work = async () => {
      const errors = [];
      for (const { library, db } of sides) await library.local(db, async (handle) => {
        await library.add(handle, id, 1);
        await library.sql(handle, duplicate).catch((error) => errors.push([error.constructor, error.message, sqlstate(error)]));
        await library.add(handle, id, 10);
      });
      return errors;
    };
    const plain = await work();
    assert.deepEqual(plain.map((error) => error[2]), ["23000", "23000"]);
    for (const names of [banks, []]) {
      assert.deepEqual(await gavel.transaction(names, work), plain);
      await assert.rejects(gavel.transaction(names, () => work().then(fail)), RangeError);
    }
    assert.deepEqual(await readBalances(), [33, 33]);
  });

  test(`${name}: an inner transaction cannot raise the level`, async (t) => {
    const { gavel, sides: [{ library, db }], id, readBalances } = await openBank(t, name);
    const work = () => runAtLevel(db, "serializable", (handle) => library.add(handle, id, 1));
    await assert.rejects(gavel.transaction(banks, () => work().catch(() => undefined)), /cannot raise the isolation level/);
    await gavel.transaction(banks, work, { isolation: "serializable" });
    assert.deepEqual(await readBalances(), [1, 0]);
  });

  test(`${name}: REPEATABLE READ joins a branch that has this level`, async (t) => {
    const { gavel, sides, id, readBalances } = await openBank(t, name);
    const work = async () => {
      for (const { library, db } of sides) await runAtLevel(db, "repeatable read", (handle) => library.add(handle, id, 1));
    };
    await gavel.transaction(banks, work);
    await assert.rejects(gavel.transaction(banks, () => work().then(fail)), RangeError);
    for (const option of ["isolation", "globalIsolation"]) {
      await assert.rejects(gavel.transaction(banks, () => work().catch(() => undefined), { [option]: "read committed" }), /cannot raise/);
    }
    assert.deepEqual(await readBalances(), [1, 1]);
  });

  test(`${name}: the test mode rolls back and commits without a coordinator`, async (t) => {
    const { gavel, addBoth, readBalances } = await openBank(t, name, { url: await startProxies(t, () => assert.fail()) });
    const work = () => assert.rejects(gavel.transaction(banks, () => addBoth().then(fail)), RangeError).then(() => gavel.transaction(banks, addBoth));
    await gavel.testing.begin();
    await work().finally(gavel.testing.rollback);
    await work();
    assert.deepEqual(await readBalances(), [1, 1]);
  });

  test(`${name}: the pool replaces a connection that the timeout has closed`, async (t) => {
    const { gavel, sides, addBoth, readBalances } = await openBank(t, name, {}, 1);
    const slow = gavel.transaction(banks, () => addBoth().then(() => Promise.all(sides.map(({ run }) => run("SELECT SLEEP(600)")))), { timeout: 500 });
    await assert.rejects(slow, { reason: "TRANSACTION_EXPIRED" });
    await gavel.transaction(banks, addBoth);
    assert.deepEqual(await readBalances(), [1, 1]);
  });
}

/** Runs each statement of a script on one connection of each bank. "+" stands for the increment. */
async function runScript({ sides, increment }, script) {
  for (const { db } of sides) {
    const connection = await db.getConnection();
    for (const text of script.split("; ")) await (text === "+" ? connection.execute(increment) : connection.query(text));
    connection.release();
  }
}

test("scripts without BEGIN mean the same with and without gavel", async (t) => {
  for (const script of [
    "+; COMMIT; +",
    "BEGIN; +; COMMIT; COMMIT; ROLLBACK",
    "BEGIN; SET autocommit = 1; +; COMMIT",
    "SET autocommit=0; +; COMMIT; +; COMMIT; SET autocommit=1; +",
    "SET @@session.autocommit = OFF; +; SET SESSION autocommit = true",
    "SET autocommit=0; BEGIN; +; SAVEPOINT s; +; ROLLBACK TO s; COMMIT; SELECT 1",
  ]) await t.test(script, async (t) => {
    const bank = await openBank(t, "pg", {}, 1);
    await assert.rejects(bank.gavel.transaction(banks, () => runScript(bank, script).then(fail)), RangeError);
    await bank.gavel.transaction(banks, () => runScript(bank, script));
    const balances = await bank.readBalances();
    await runScript(bank, script);
    assert.deepEqual(await bank.readBalances(), balances.map((balance) => 2 * balance));
  });
});

test("a script that leaves work uncommitted rolls back, and autocommit stays on", async (t) => {
  const bank = await openBank(t, "pg", {}, 1);
  for (const [script, message] of Object.entries({
    "SET autocommit=0; +; COMMIT; +": /ended before an inner transaction/,
    "SET autocommit=0; +; ROLLBACK; SET autocommit=1": /inner transaction has rolled back/,
    "BEGIN; +; SET autocommit=1; ROLLBACK": /inner transaction has rolled back/,
    "COMMIT; +; ROLLBACK": /only the end of the function/,
    "SET autocommit=0, @a=0; +; SET autocommit=1, @a=1": /only the end of the function/,
  })) await assert.rejects(bank.gavel.transaction(banks, () => runScript(bank, script)), message);
  await bank.addBoth();
  assert.deepEqual(await bank.readBalances(), [1, 1]);
});

test("Knex joins through its connectionPool", async (t) => {
  const { gavel, pool, increment, readBalances } = await openBank(t);
  const db = knex({ client: "mysql2", connectionPool: pool });
  const work = () => db.raw(increment).then(() => db.transaction((trx) => trx.raw(increment)));
  await assert.rejects(gavel.transaction(banks, () => work().then(fail)), RangeError);
  await gavel.transaction(banks, work);
  assert.deepEqual(await readBalances(), [0, 2]);
});

test("callbacks, listeners, streams and prepared statements stay in their transaction", async (t) => {
  const { gavel, pool, id, increment, readBalances } = await openBank(t);
  const core = pool.pool;
  let statement;
  await assert.rejects(gavel.transaction(banks, async () => {
    await promisify((done) => core.query(increment, () => core.execute(increment, () => core.query(increment, done))))();
    await promisify((done) => core.query("SELECT 1").on("result", () => core.query(increment, done)))();
    statement = await (await pool.getConnection()).prepare(increment);
    await statement.execute([]);
    await assert.rejects(pool.execute("not SQL"), { errno: 1064 });
    const rows = await core.query("SELECT bal FROM acct WHERE id = ? UNION ALL SELECT 7", [id]).stream({ highWaterMark: 1 }).toArray();
    assert.deepEqual(rows.map(({ bal }) => Number(bal)), [5, 7]);
    await fail();
  }), RangeError);
  await assert.rejects(() => statement.execute([]), AbortedError);
  assert.deepEqual(await readBalances(), [0, 0]);
});

test("the reader of a stream can await other statements", async (t) => {
  const { gavel, pool, increment, readBalances } = await openBank(t);
  const rows = "WITH RECURSIVE s(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 30) SELECT n FROM s";
  const read = async (stream) => {
    let count = 0;
    for await (const { n } of stream) await pool.query(increment).then(() => assert.equal(Number(n), ++count));
  };
  await gavel.transaction(banks, async () => {
    await read(pool.pool.query(rows).stream({ highWaterMark: 1 }));
    const { connection } = await pool.getConnection();
    const unread = connection.execute(rows).stream({ highWaterMark: 1 });
    await pool.query(increment).then(() => read(unread));
  }, { timeout: 10_000 });
  assert.deepEqual(await readBalances(), [0, 61]);
});

test("a stream reads ahead only up to its limit", async (t) => {
  const { gavel, pool } = await openBank(t);
  const rows = "WITH RECURSIVE s(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 40) SELECT REPEAT('x', 1 << 20) FROM s";
  await gavel.transaction(banks, async () => {
    const { connection } = await pool.getConnection();
    const stream = connection.query(rows).stream({ highWaterMark: 1 });
    const waiter = pool.query("DO 1");
    await Promise.race([waiter, once(connection.stream, "pause")]);
    assert.ok(stream.readableLength > 10 && stream.readableLength < 20, `the stream has ${stream.readableLength} rows`);
    assert.equal((await stream.toArray()).length, 40);
    await waiter;
  });
});

test("a waiter does not join the transaction that closes a connection", async (t) => {
  const { gavel, pool, increment, readBalances } = await openBank(t, "pg", {}, 1);
  const connection = await pool.getConnection();
  const waiter = pool.query(increment);
  await assert.rejects(gavel.transaction(banks, () => (connection.destroy(), waiter.then(fail))), RangeError);
  assert.deepEqual(await readBalances(), [0, 1]);
});

const mistakes = {
  "taken earlier": ({ earlier, increment }) => earlier.execute(increment),
  "changeUser or reset": ({ connection }) => connection.changeUser({}),
  // The pool's events have the driver's own connection.
  "reset at bank_b": ({ pooled }) => pooled.promise().reset(),
  "sent changeUser": ({ pooled }) => pooled.promise().changeUser({}),
  "level to SERIALIZABLE": ({ connection }) =>
    connection.query("SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE").then(() => connection.beginTransaction()).then(() => connection.commit()),
  "closed the connection": async ({ connection }) => connection.destroy(),
  "SAVEPOINT missing": ({ connection }) => connection.query("ROLLBACK TO missing"),
  "Duplicate entry": async ({ connection, duplicate }) => void connection.query(duplicate).catch(() => undefined),
  "undone concurrent work": async ({ gavel, pool, increment }) => {
    const inner = await pool.getConnection();
    await inner.beginTransaction().then(() => inner.query("SAVEPOINT `a b`"));
    await gavel.transaction([], () => pool.query(increment));
    await inner.query("ROLLBACK TO SAVEPOINT `A b`").then(() => inner.commit());
  },
};
for (const [message, mistake] of Object.entries(mistakes)) {
  test(`an ignored mistake rolls back: ${message}`, async (t) => {
    const bank = await openBank(t);
    const earlier = await bank.pool.getConnection();
    const acquired = once(bank.pool.pool, "acquire");
    await assert.rejects(bank.gavel.transaction(banks, async () => {
      await bank.addBoth();
      await mistake({ ...bank, earlier, pooled: (await acquired)[0], connection: await bank.pool.getConnection() }).catch(() => undefined);
    }), new RegExp(message));
    assert.deepEqual(await bank.readBalances(), [0, 0]);
  });
}

test("a procedure cannot hide that its own transaction or its DDL has failed", async (t) => {
  const { gavel, sides, id, increment, addBoth, readBalances } = await openBank(t);
  for (const { db } of sides) {
    await db.query(`CREATE PROCEDURE \`${id}\`(step INT) BEGIN
      DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN END;
      CASE step WHEN 1 THEN START TRANSACTION; WHEN 2 THEN COMMIT; WHEN 3 THEN ROLLBACK;
        WHEN 4 THEN DROP TABLE IF EXISTS missing; WHEN 5 THEN DROP TRIGGER IF EXISTS missing; WHEN 6 THEN ANALYZE TABLE acct;
        ELSE SAVEPOINT s; ROLLBACK TO s; END CASE;
      ${increment};
    END`);
    const call = (step) => db.execute(`CALL \`${id}\`(?)`, [step]);
    for (const step of [1, 2, 3, 4, 5, 6]) await assert.rejects(gavel.transaction(banks, () => call(step).then(addBoth)), /in a stored procedure/);
    const callIndirectly = () => db.query(`PREPARE s FROM 'CALL \`${id}\`(4)'`).then(() => db.query("EXECUTE s"));
    await assert.rejects(gavel.transaction(banks, callIndirectly), /in a stored procedure/);
    await gavel.transaction([], () => call(0).then(addBoth));
  }
  assert.deepEqual(await readBalances(), [3, 3]);
});

test("a deadlock that a procedure has swallowed is retryable", async (t) => {
  const [{ gavel, sides, id, increment, readBalances }, other] = [await openBank(t), await createAccount()];
  for (const { db } of sides) {
    await db.query(`CREATE PROCEDURE \`${id}\`() BEGIN DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN END; ${other.increment}; END`);
    for (const names of [banks, []]) for (const last of ["DO 0", increment]) {
      const winner = await db.getConnection();
      // The smaller transaction is the victim.
      for (const text of ["BEGIN", ...Array(9).fill(other.increment)]) await winner.query(text);
      await assert.rejects(gavel.transaction(names, async () => {
        await db.query(increment);
        await Promise.all([gavel.detached(() => winner.query(increment)), db.query(`CALL \`${id}\`()`)]);
        await db.query(last);
      }), (error) => /deadlock/.test(String(error)) && retryable(error));
      await winner.rollback().then(() => winner.release());
    }
  }
  assert.deepEqual(await readBalances(), [0, 0]);
});

test("one database commits alone, and a key commits once", async (t) => {
  const [{ gavel, pool, id, increment, readBalances }, warnings] = [await openBank(t), recordWarnings(t)];
  const work = (tx) => pool.query(increment).then(() => tx.id !== "");
  const runOnce = () => gavel.transaction(["bank_b"], work, { idempotencyKey: id });
  assert.deepEqual([await gavel.transaction(["bank_b"], work), await runOnce(), await runOnce()], [false, true, undefined]);
  assert.deepEqual([await readBalances(), warnings], [[0, 2], []]);
});

test("without plainCommit, a transaction at one database has an id", async (t) => {
  const { gavel, pool, increment, readBalances } = await openBank(t, "pg", { plainCommit: false });
  await gavel.wait(await gavel.transaction(["bank_b"], (tx) => pool.query(increment).then(() => tx.id)));
  assert.deepEqual(await readBalances(), [0, 1]);
});

test("the options of a pool do not change the client's own statements", async (t) => {
  const { increment, readBalances } = await createAccount();
  const options = { typeCast: () => null, nestTables: true, namedPlaceholders: true, queryFormat: () => increment };
  const pools = urls.map((uri) => mysql.createPool({ uri, ...options }));
  t.after(() => Promise.all(pools.map((pool) => pool.end())));
  await connect().transaction(banks, async (tx) => {
    for (const [i, pool] of pools.entries()) await (await tx.join(banks[i], pool)).query("the increment");
  });
  assert.deepEqual(await readBalances(), [1, 1]);
});

test("a stream fails when its connection is lost", async (t) => {
  const { gavel, pool } = await openBank(t);
  await assert.rejects(gavel.transaction(banks, async () => {
    const { connection } = await pool.getConnection();
    const failed = once(connection.query("SELECT SLEEP(600)").stream().resume(), "error");
    await gavel.detached(() => pool.query(`KILL ${connection.threadId}`));
    await failed;
  }), AbortedError);
});

test("a single connection and snapshots are refused", async (t) => {
  const { gavel, pool } = await openBank(t);
  const connection = await pool.getConnection();
  await assert.rejects(gavel.transaction(banks, (tx) => tx.join("bank_b", connection)), /use a pool of mysql2/);
  await assert.rejects(gavel.transaction(banks, fail, { globalIsolation: "repeatable read" }), /MariaDB do not support globalIsolation/);
});
