// Concurrent helpers take turns. TestTypeScriptSettings runs this file at PostgreSQL, and TestSampledMySQL at MariaDB.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { connect } from "@gavel-tx/client";

import { banks, createAccount, fail, openLibrary, urls } from "./bank.js";
import { libraries } from "./helpers/libraries.js";
import { between, closers, isMysql } from "./libraries/common.js";

const atMysql = isMysql(urls[0]);

/** Returns a registered library at the first bank, with a new account. */
async function open(t, name) {
  const [{ library, db, run }, account] = [await openLibrary(t, name), await createAccount()];
  const gavel = connect({ bank_a: library.findSource?.(db) ?? db });
  t.after(() => gavel.close());
  const where = `WHERE id = '${account.id}'`;
  const read = async (handle, clause = "") => Number((await libraries[name].read(handle, `SELECT bal FROM acct ${where} ${clause}`))[0].bal);
  // The pause lets other helpers come between the read and the write.
  const write = (handle, balance) => sleep(10).then(() => library.sql(handle, `UPDATE acct SET bal = ${balance} ${where}`));
  return {
    ...account, gavel, library, db, run, read, write,
    transaction: (work) => gavel.transaction(["bank_a"], work),
    local: (work) => library.local(db, work),
    deposit: async (handle) => await write(handle, (await read(handle, "FOR UPDATE")) + 1),
    expect: async (want) => assert.equal((await account.readBalances())[0], want),
  };
}

/** Returns a connection of the bare driver, with an open transaction. */
async function begin(pool) {
  const client = await (pool.getConnection?.() ?? pool.connect());
  await client.query("BEGIN");
  return client;
}

/** Runs a function if a connection of the bare driver gets an advisory lock. */
async function withLock(pool, key, work) {
  const client = await (pool.getConnection?.() ?? pool.connect());
  const send = (mysql, postgres) => (atMysql ? client.execute(`SELECT ${mysql} AS done`, [`k${key}`]) : client.query(`SELECT ${postgres} AS done`, [key]));
  try {
    const result = await send("GET_LOCK(?, 0)", "pg_try_advisory_lock($1)");
    if ((result.rows ?? result[0])[0].done) await work(client).finally(() => send("RELEASE_LOCK(?)", "pg_advisory_unlock($1)"));
  } finally {
    client.release();
  }
}

const thrice = (work) => Promise.all([work(), work(), work()]);

for (const name of Object.keys(closers).filter((key) => !atMysql || key !== "prisma")) {
  test(`${name}: concurrent helpers keep their row locks`, async (t) => {
    const { transaction, local, run, deposit, increment, expect } = await open(t, name);
    await transaction(() => Promise.all([thrice(() => local(deposit)), sleep(5).then(() => run(increment))]));
    await expect(4);
  });

  test(`${name}: nested work passes, and siblings take turns at every depth`, async (t) => {
    const [{ transaction, local, run, read, deposit, increment, expect }, other] = [await open(t, name), await createAccount()];
    await transaction(() => thrice(() => local(async (handle) => {
      await read(handle, "FOR UPDATE");
      await run(other.increment);
      await thrice(() => local(deposit));
      await run(increment);
    })));
    await expect(12);
  });
}

test("nested blocks of gavel keep their row locks", async (t) => {
  const { gavel, transaction, db, deposit, expect } = await open(t, "pg");
  await transaction(() => thrice(() => gavel.transaction([], () => deposit(db))));
  await expect(3);
});

test("an update and an advisory lock protect a later read", async (t) => {
  const { transaction, local, read, write, increment, expect } = await open(t, "pg");
  const locks = atMysql ? ["DO GET_LOCK('turns', 9)", "DO RELEASE_LOCK('turns')"] : ["SELECT pg_advisory_xact_lock(7)", "SELECT 1"];
  const add = async (client) => write(client, (await read(client)) + 10);
  await transaction(() => thrice(() => local((client) => client.query(increment).then(() => add(client)))));
  await expect(33);
  await transaction(() => thrice(() => local((client) => between(client, [locks[0], locks[1], locks[1]], add))));
  await expect(63);
});

test("the statements of a helper keep their order while the first one waits", async (t) => {
  const { transaction, db, read, increment } = await open(t, "pg");
  await transaction(async () => {
    const [holder, waiter] = [await begin(db), await begin(db)];
    await read(holder, "FOR UPDATE");
    const queued = Promise.all([waiter.query(increment), read(waiter), waiter.query("COMMIT")]);
    assert.equal(await read(db), 0);
    await holder.query("COMMIT");
    assert.equal((await queued)[1], 1);
  });
});

test("transactions that one flow has begun are not nested if it uses them side by side", async (t) => {
  const { transaction, db, deposit, expect } = await open(t, "pg");
  const take = () => db.getConnection?.() ?? db.connect();
  const finish = (client) => deposit(client).then(() => client.query("COMMIT"));
  await transaction(async () => {
    const clients = [];
    while (clients.length < 2) {
      clients.push(await take());
      await clients.at(-1).query("BEGIN");
    }
    await Promise.all(clients.map(finish));
    const held = await take();
    await Promise.all([held.query("BEGIN").then(() => finish(held)), begin(db).then(finish)]);
  });
  await expect(4);
});

test("the rest of a function is nested in its advisory lock", async (t) => {
  const { transaction, db, local, deposit, expect } = await open(t, "pg");
  await transaction(() => thrice(() => withLock(db, 11, (client) => withLock(db, 12, () => Promise.all([
    between(client, ["BEGIN", "COMMIT", "ROLLBACK"], deposit), local(deposit)])))));
  await expect(6);
});

test("the rest of a function is nested in the transaction of its query runner", async (t) => {
  const { transaction, db, run, deposit, increment, expect } = await open(t, "typeorm");
  const work = async (connects) => {
    const runner = db.createQueryRunner();
    if (connects) await runner.connect();
    await runner.startTransaction();
    await deposit(runner.manager);
    if (connects) await run(increment);
    await runner.commitTransaction().finally(() => runner.release());
  };
  await transaction(() => thrice(() => work(true)));
  await transaction(() => Promise.all([work(false), sleep(5).then(() => work(false))]));
  await expect(8);
});

test("a failure ends the wait", async (t) => {
  const { transaction, local, deposit, expect } = await open(t, "pg");
  await assert.rejects(transaction(() => thrice(() => local((client) => deposit(client).then(fail)))), RangeError);
  await expect(0);
});

describe("one flow", { concurrency: true }, () => {
  test("has open transactions with locks at two databases", async (t) => {
    const [{ gavel, db, read, increment, readBalances }, other] = [await open(t, "pg"), await openLibrary(t, "pg", urls[1])];
    gavel.register({ bank_b: other.db });
    await gavel.transaction(banks, async () => {
      const clients = [await begin(db), await begin(other.db)];
      for (const client of clients) await read(client, "FOR UPDATE");
      for (const text of [increment, "COMMIT"]) for (const client of clients) await client.query(text);
    });
    assert.deepEqual(await readBalances(), [1, 1]);
  });

  test("updates different rows in two open transactions, but cannot rely on their locks", async (t) => {
    const [{ transaction, db, read, increment, expect }, other] = [await open(t, "pg"), await createAccount()];
    const updateBoth = (last) => transaction(async () => {
      const [first, second] = [await begin(db), await begin(db)];
      await first.query(increment).then(() => second.query(other.increment)).then(() => second.query("COMMIT"));
      await last(first).then(() => first.query("COMMIT"));
    });
    await updateBoth((first) => first.query(increment));
    await assert.rejects(updateBoth(read), /relies on the locks of "UPDATE acct/);
    await expect(2);
  });

  test("cannot try an advisory lock of the helper around it", async (t) => {
    const { transaction, db, run, increment } = await open(t, "pg");
    await assert.rejects(transaction(() => withLock(db, 13, () => withLock(db, 13, () => run(increment)))), /waits for the helper/);
  });

  test("cannot skip the locked rows of the helper around it", async (t) => {
    const { transaction, local, read } = await open(t, "pg");
    const take = (client) => read(client, "FOR UPDATE SKIP LOCKED");
    await assert.rejects(transaction(() => local((client) => take(client).then(() => local(take)))), /waits for the helper/);
  });

  const [lock, tryLock] = atMysql ? ["DO GET_LOCK('tried', 9)", "SELECT GET_LOCK('tried', 0)"]
    : ["SELECT pg_advisory_xact_lock(14)", "SELECT pg_try_advisory_xact_lock(14) AS done"];
  for (const [name, first, second] of [
    ["a locked row", "SELECT id FROM acct WHERE id = ? FOR UPDATE", "SELECT bal FROM acct WHERE id = ? FOR UPDATE SKIP LOCKED"],
    ["a changed row", "UPDATE acct SET bal = 1 WHERE id = ?", "SELECT bal FROM acct WHERE id = ? FOR UPDATE NOWAIT"],
    ["an advisory lock", lock, tryLock],
  ]) {
    test(`cannot try ${name} with another text than the holder's`, async (t) => {
      const { transaction, local, id } = await open(t, "pg");
      const send = (text) => (client) => client.query(text.replace("?", `'${id}'`));
      await assert.rejects(transaction(() => local((client) => send(first)(client).then(() => local(send(second))))), /waits for the helper/);
    });
  }

  test("cannot skip the changed rows of an idle helper", async (t) => {
    const { transaction, db, local, read, increment } = await open(t, "pg");
    const work = () => begin(db).then((client) => client.query(increment)).then(() => local((client) => read(client, "FOR UPDATE SKIP LOCKED")));
    await assert.rejects(transaction(work), /waits for the helper that has sent "UPDATE/);
  });

  test("skips locked rows at another table than the helper around it", async (t) => {
    const { transaction, local, run, read, id } = await open(t, "pg");
    const table = `job_${id.slice(0, 8)}`;
    await run(`CREATE TABLE ${table} (id int PRIMARY KEY)`);
    await transaction(() => local((client) => client.query(`SELECT id FROM ${table} FOR UPDATE`).then(() => local((own) => read(own, "FOR UPDATE SKIP LOCKED")))));
  });

  test("fails if it waits for its own idle helper", async (t) => {
    const { transaction, db, run, read, increment, expect } = await open(t, "pg");
    const work = () => begin(db).then((client) => read(client, "FOR UPDATE")).then(() => run(increment));
    await assert.rejects(transaction(work), /"UPDATE acct .*" at bank_a waits for the helper that has sent "SELECT bal .* FOR UPDATE"/);
    await expect(0);
  });
});

if (!atMysql) {
  test("a function's tables are unknown, so its changes and locks wait for all changes", async (t) => {
    const { transaction, db, local, run, read, write, id, increment, expect } = await open(t, "pg");
    const name = `f_${id.slice(0, 8)}`;
    await run(`CREATE FUNCTION ${name}() RETURNS void LANGUAGE sql AS $$ ${increment} $$`);
    const add = (first) => local(async (client) => write(client, (await client.query(first).then(() => read(client))) + 10));
    await transaction(() => Promise.all([increment, `SELECT ${name}()`, increment].map(add)));
    await transaction(() => Promise.all([`SELECT ${name}()`, increment].map(add)));
    const addAfterLapse = async (client) => {
      await client.query(`SELECT ${name}()`).then(() => run(increment));
      await read(client);
    };
    await assert.rejects(transaction(() => begin(db).then(addAfterLapse)), /relies on the locks of "SELECT f_/);
    await expect(55);
  });
}

if (atMysql) {
  test("a connection keeps the session's variables to itself", async (t) => {
    const { transaction, db } = await open(t, "pg");
    const readAs = async (zone) => {
      const connection = await db.getConnection();
      await connection.query(`SET time_zone = '${zone}'`);
      const [[{ seen }]] = await connection.query("SELECT @@time_zone AS seen");
      await connection.query("SET time_zone = DEFAULT").finally(() => connection.release());
      return seen;
    };
    assert.deepEqual(await transaction(() => Promise.all(["+01:00", "+02:00"].map(readAs))), ["+01:00", "+02:00"]);
  });

  test("nested work passes only with the same variables", async (t) => {
    const { transaction, db, local, run, increment, expect } = await open(t, "pg");
    db.on("acquire", (connection) => connection.query("SET time_zone = '+01:00'"));
    await transaction(() => thrice(() => local(() => run(increment))));
    await assert.rejects(transaction(() => local((own) => own.query("SET time_zone = '+02:00'").then(() => run(increment)))), /for its settings/);
    await expect(3);
  });

  test("a locking read without autocommit takes its turn", async (t) => {
    const { transaction, db, deposit, expect } = await open(t, "pg");
    await transaction(() => thrice(async () => {
      const connection = await db.getConnection();
      await between(connection, ["SET autocommit = 0", "SET autocommit = 1", "ROLLBACK"], deposit).finally(() => connection.release());
    }));
    await expect(3);
  });

  test("the pool's listeners run for each loan", async (t) => {
    const { transaction, db } = await open(t, "pg");
    let loans = 0;
    db.on("acquire", (connection) => connection.query(`SET @loan = ${++loans}`)).on("release", (connection) => connection.query("SET @loan = NULL"));
    const read = async () => (await db.query("SELECT @loan AS loan"))[0][0].loan;
    // The first event is for the real connection.
    assert.deepEqual(await transaction(() => thrice(read)), [2, 3, 4]);
  });
}
