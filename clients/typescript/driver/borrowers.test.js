// Borrowers share their transaction's session, and must not read each other's session state. TestSampledMySQL runs this file at
// MySQL and MariaDB, and TestTypeScriptApplications at PostgreSQL.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";

import { connect } from "@gavel-tx/client";

import { banks, openLibrary, urls } from "./bank.js";
import { isMysql, openPool } from "./libraries/common.js";

const atMysql = isMysql(urls[0]);
const observers = urls.map((url) => openPool(url));
after(() => Promise.all(observers.map((pool) => pool.end())));
const buyers = ["x", "y", "z"];
const replaced = /would return the result of another statement/;

/** Returns a registered library at one bank, with a new table of purchases and a new table of their items. */
async function openShop(t, name, bank = 0) {
  const { library, db, run } = await openLibrary(t, name, urls[bank], 4);
  const gavel = connect({ [banks[bank]]: library.findSource?.(db) ?? db });
  t.after(() => gavel.close());
  const [purchase, item] = ["purchase", "item"].map((table) => `${table}_${randomUUID().slice(0, 8)}`);
  await observers[bank].query(`CREATE TABLE ${purchase} (id serial PRIMARY KEY, buyer text); CREATE TABLE ${item} (purchase int, buyer text)`);
  return {
    gavel, db, run, purchase, item,
    transaction: (work) => gavel.transaction([banks[bank]], work),
    /** Runs a transaction of the library. Its steps are statements and functions. */
    runLocal: (...steps) => library.local(db, async (handle) => {
      for (const step of steps) await (typeof step === "string" ? library.sql(handle, step) : step());
    }),
    addPurchase: (buyer) => `INSERT INTO ${purchase} (buyer) VALUES ('${buyer}')`,
    addItem: (id, buyer) => `INSERT INTO ${item} VALUES (${id}, '${buyer}')`,
    /** Returns the buyer of each item, followed by the buyer of its purchase. */
    async listItems() {
      const result = await observers[bank].query(`SELECT CONCAT(i.buyer, p.buyer) AS pair FROM ${item} i LEFT JOIN ${purchase} p ON p.id = i.purchase`);
      return (result.rows ?? result[0]).map(({ pair }) => pair).sort();
    },
  };
}

/** Returns a step that waits until each buyer has reached it. */
function createMeeting() {
  const waiting = /** @type {((value?: unknown) => void)[]} */ ([]);
  return () => new Promise((resolve) => waiting.push(resolve) === buyers.length && waiting.forEach((wake) => wake()));
}

/** Returns the list that receives the client's statements that save or restore variables. */
function recordSwitches(t, pool) {
  const switches = /** @type {string[]} */ ([]);
  pool.on("connection", (connection) => {
    const write = connection.writePacket.bind(connection);
    t.mock.method(connection, "writePacket", (packet) => (packet.buffer.includes("@gavel_saved") && switches.push(String(packet.buffer)), write(packet)));
  });
  return switches;
}

for (const name of atMysql ? ["pg", "knex", "kysely", "drizzle", "typeorm", "sequelize"] : []) {
  test(`${name}: each inner transaction has its own LAST_INSERT_ID() and variables`, async (t) => {
    for (const bank of [0, 1]) {
      const { transaction, runLocal, addPurchase, addItem, listItems } = await openShop(t, name, bank);
      const [first, second] = [createMeeting(), createMeeting()];
      const buy = (buyer) => runLocal(addPurchase(buyer), first, addItem("LAST_INSERT_ID()", buyer), "SET @Id = LAST_INSERT_ID()",
        addPurchase("other"), second, addItem("@`id`", buyer));
      await transaction(() => Promise.all(buyers.map(buy)));
      await transaction(() => runLocal(addPurchase("n"), () => runLocal(addPurchase("nested")), addItem("LAST_INSERT_ID()", "n")));
      assert.deepEqual(await listItems(), ["nn", "xx", "xx", "yy", "yy", "zz", "zz"]);
    }
  });
}

if (atMysql) {
  test("each way to assign a value belongs to its borrower", async (t) => {
    for (const bank of [0, 1]) {
      const { db, run, transaction, runLocal, purchase, item, addPurchase, addItem, listItems } = await openShop(t, "pg", bank);
      await run(`CREATE PROCEDURE ${purchase}(name text, OUT id int) BEGIN INSERT INTO ${purchase} (buyer) VALUES (name); SET id = LAST_INSERT_ID(); END`);
      const find = (buyer) => `(SELECT id FROM ${purchase} WHERE buyer = '${buyer}' LIMIT 1)`;
      const ways = [
        [(buyer) => `CALL ${purchase}('${buyer}', @id)`, "@id"],
        [(buyer) => `CALL ${purchase}('${buyer}', @id)`, "LAST_INSERT_ID()"],
        [(buyer) => `SELECT 0, ${find(buyer)} INTO @zero, @id`, "@id"],
        [(buyer) => `DO @id := ${find(buyer)}`, "@id"],
        [(buyer) => `DO LAST_INSERT_ID(${find(buyer)})`, "@@identity"],
      ];
      for (const [assign, read] of /** @type {[(buyer: string) => string, string][]} */ (ways)) {
        // A CALL takes a turn, so only nested transactions can come between the two statements.
        const buy = (buyer, ...others) => runLocal(assign(buyer), () => others.length > 0 && buy(others[0], ...others.slice(1)), addItem(read, buyer));
        await transaction(() => buy("x", "y", "z"));
        assert.deepEqual(await listItems(), ["xx", "yy", "zz"], assign("x"));
        await run(`DELETE FROM ${item}`);
      }
      // The connections have no BEGIN, and are released before their last statements have run.
      const meet = createMeeting();
      await transaction(() => Promise.all(buyers.map(async (buyer) => {
        const connection = await db.getConnection();
        await connection.execute(addPurchase(buyer)).then(meet);
        await Promise.all([connection.query(addItem("LAST_INSERT_ID()", buyer)), connection.release()]);
      })));
      assert.deepEqual(await listItems(), ["xx", "yy", "zz"]);
    }
  });

  test("an inner transaction of gavel keeps its values across the queries of a pool", async (t) => {
    const { gavel, run, transaction, addPurchase, addItem, listItems } = await openShop(t, "pg");
    const meet = createMeeting();
    const buy = (buyer, wait) => run(addPurchase(buyer)).then(wait).then(() => run(addItem("LAST_INSERT_ID()", buyer)));
    await transaction(async () => {
      await Promise.all(buyers.map((buyer) => gavel.transaction([], () => buy(buyer, meet))));
      await gavel.transaction([], () => run(addPurchase("n")));
      await run(addItem("LAST_INSERT_ID()", "n"));
      await buy("s");
    });
    assert.deepEqual(await listItems(), ["nn", "ss", "xx", "yy", "zz"]);
  });

  for (const name of ["pg", "kysely", "drizzle", "typeorm"]) {
    test(`${name}: single queries and consecutive inner transactions need no further statements`, async (t) => {
      const { db, run, transaction, runLocal, addPurchase, addItem } = await openShop(t, name);
      const pool = db.$client ?? db.driver?.pool ?? db.pool;
      const switches = recordSwitches(t, pool);
      // TypeORM has opened a connection before the recording.
      const held = name === "typeorm" ? await pool.promise().getConnection() : undefined;
      await transaction(async () => {
        await Promise.all(buyers.map((buyer) => run(addPurchase(buyer))));
        for (const buyer of buyers) await runLocal(addPurchase(buyer));
        await Promise.all(buyers.map((buyer) => runLocal(addItem(1, buyer), addItem(2, buyer))));
        assert.deepEqual(switches, []);
        await runLocal(addPurchase("n"), () => run(addPurchase("nested")));
      }).finally(() => held?.release());
      assert.equal(switches.length, 1);
    });
  }

  test("a count is right, or its statement fails", async (t) => {
    for (const bank of [0, 1]) {
      const { run, transaction, runLocal, purchase, addPurchase, addItem, listItems } = await openShop(t, "pg", bank);
      await run(addPurchase("n"));
      const [update, count] = [`UPDATE ${purchase} SET buyer = 'n', id = id + 0 WHERE id = 1`, `SELECT SQL_CALC_FOUND_ROWS 1 FROM ${purchase} WHERE id = 1 LIMIT 0`];
      const insertAndQuery = () => runLocal(addPurchase("other"), "SELECT 1 UNION SELECT 2");
      await assert.rejects(transaction(() => runLocal(update, insertAndQuery, addItem("row_count()", "wrong"))), replaced);
      await assert.rejects(transaction(() => runLocal(count, insertAndQuery, addItem("FOUND_ROWS()", "wrong"))), replaced);
      await transaction(() => runLocal(
        addPurchase("other"), insertAndQuery, update, addItem("ROW_COUNT()", "a"),
        count, () => runLocal(addPurchase("other")), addItem("FOUND_ROWS()", "b"),
        insertAndQuery, `${update}; ${addItem("ROW_COUNT()", "c")}`,
        insertAndQuery, "SELECT 'ROW_COUNT()' /* FOUND_ROWS() */",
      ));
      assert.deepEqual(await listItems(), ["an", "bn", "cn"]);
      // Only at MySQL does an UPDATE change FOUND_ROWS(). The first bank is at MariaDB.
      const acrossUpdate = transaction(() => runLocal(count, () => runLocal(`UPDATE ${purchase} SET id = id`), "DO 1 / FOUND_ROWS()"));
      await (bank === 0 ? acrossUpdate : assert.rejects(acrossUpdate, replaced));
    }
  });

  test("a variable that only a procedure assigns is right, or its statement fails", async (t) => {
    for (const bank of [0, 1]) {
      const { run, transaction, runLocal, purchase, addItem, listItems } = await openShop(t, "pg", bank);
      await run(`CREATE PROCEDURE ${purchase}(name text) BEGIN INSERT INTO ${purchase} (buyer) VALUES (name); SET @id = LAST_INSERT_ID(); END`);
      const buy = (buyer, wait, first = "DO 0") => runLocal(first, `CALL ${purchase}('${buyer}')`, wait, addItem("@id", buyer));
      await assert.rejects(transaction(() => buy("x", () => buy("y", "DO 0"))), replaced);
      await transaction(() => Promise.all(["a", "b"].map((buyer) => buy(buyer, "DO 0"))));
      await transaction(() => buy("x", () => buy("y", () => buy("z", "DO 0")), "SET @id = NULL"));
      assert.deepEqual(await listItems(), ["aa", "bb", "xx", "yy", "zz"]);
    }
  });

  test("a variable that no statement has assigned fails if another borrower may have run a trigger", async (t) => {
    const { transaction, runLocal, addPurchase } = await openShop(t, "pg");
    const buy = (wait, first = "DO 0") => runLocal(first, addPurchase("x"), wait, "DO @id");
    await assert.rejects(transaction(() => buy(() => runLocal(addPurchase("y")))), replaced);
    await transaction(() => buy("DO 0").then(() => buy(() => runLocal("DO 0"))));
    await transaction(() => buy(() => runLocal(addPurchase("y")), "SET @id = @id"));
  });

  test("warnings and prepared statements are right, or their statement fails", async (t) => {
    const { transaction, runLocal } = await openShop(t, "pg");
    for (const [first, second] of [["DO 1 / 0", "SHOW WARNINGS"], ["PREPARE s FROM 'DO 1'", "EXECUTE s"]]) {
      await assert.rejects(transaction(() => runLocal(first, () => runLocal(first), second)), replaced);
      await transaction(() => runLocal(first).then(() => runLocal(first, second, second)));
    }
  });

  test("LASTVAL at MariaDB is right, or its statement fails", async (t) => {
    const [{ run, transaction, runLocal, purchase, addPurchase, addItem, listItems }, audit] = [await openShop(t, "pg"), await openShop(t, "pg")];
    const [own, other] = [`${purchase}_own`, `${purchase}_other`];
    await run(`CREATE SEQUENCE ${own}; CREATE SEQUENCE ${other}`);
    for (const [draw, read] of [[`NEXTVAL(${own})`, `PREVIOUS VALUE FOR ${own}`], [`NEXT VALUE FOR ${own}`, `lastval(bank_a.\`${own}\`)`]]) {
      const buy = (nested) => runLocal(`INSERT INTO ${purchase} VALUES (${draw}, 'x')`, () => runLocal(nested), addItem(read, "x"));
      await assert.rejects(transaction(() => buy(`DO ${draw}`)), replaced);
      await transaction(() => buy(`DO NEXTVAL(${other})`));
    }
    await run(`ALTER TABLE ${purchase} MODIFY id int DEFAULT NEXTVAL(${own})`);
    const buyByDefault = (nested) => runLocal(addPurchase("x"), () => runLocal(nested), addItem(`LASTVAL(${own})`, "x"));
    await assert.rejects(transaction(() => buyByDefault(addPurchase("other"))), replaced);
    await audit.run(`ALTER TABLE ${audit.purchase} MODIFY id int DEFAULT NEXTVAL(${own})`);
    await assert.rejects(transaction(() => buyByDefault(audit.addPurchase("other"))), replaced);
    await run(`CREATE VIEW ${own}_draw AS SELECT NEXTVAL(${own}) AS id`);
    await assert.rejects(transaction(() => runLocal(`DO NEXTVAL(${own})`, () => runLocal(`SELECT id FROM ${own}_draw`), `DO LASTVAL(${own})`)), replaced);
    await transaction(() => runLocal(addPurchase("y"), () => runLocal(audit.addPurchase("other")), `DO NEXTVAL(${own})`, `DO LASTVAL(${own})`));
    await transaction(() => buyByDefault("DO 0"));
    assert.deepEqual(await listItems(), ["xx", "xx", "xx"]);
  });

  test("a count that a statement of the client has replaced is not returned", async (t) => {
    const [{ gavel, run, purchase, addPurchase }, other] = [await openShop(t, "pg", 1), await openLibrary(t, "pg", urls[0])];
    gavel.register({ bank_a: other.db });
    await run(`CREATE PROCEDURE ${purchase}(n int) DO n`);
    const work = () => run(addPurchase("n")).then(() => other.run("DO 1")).then(() => run("SELECT ROW_COUNT() AS n"));
    await assert.rejects(gavel.transaction([], work), replaced);
    assert.deepEqual((await gavel.transaction(banks, work))[0], [{ n: 1 }]);
    await assert.rejects(gavel.transaction(banks, () => run("SELECT 1").then(() => run(`CALL ${purchase}(FOUND_ROWS())`))), replaced);
    const countAcrossCall = async () => {
      for (const text of ["SELECT SQL_CALC_FOUND_ROWS 1", `CALL ${purchase}(0)`, "SELECT FOUND_ROWS()"]) await run(text);
    };
    await assert.rejects(gavel.transaction(banks, countAcrossCall), replaced);
  });
}

for (const name of atMysql ? [] : ["pg", "knex", "kysely", "drizzle", "typeorm", "sequelize", "prisma"]) {
  test(`${name}: lastval and currval are right, or their statement fails`, async (t) => {
    const { run, transaction, runLocal, purchase, addPurchase, addItem, listItems } = await openShop(t, name);
    const audit = await openShop(t, name);
    const currvals = [`currval('${purchase}_id_seq')`, `currval(pg_get_serial_sequence('public.${purchase}', 'id'))`];
    for (const read of ["lastval()", ...currvals]) {
      const meet = createMeeting();
      const buy = (buyer) => runLocal(addPurchase(buyer), meet, addItem(0, "none"), addItem(read, buyer));
      await assert.rejects(transaction(() => Promise.allSettled(buyers.map(buy))), replaced);
    }
    await assert.rejects(transaction(() => runLocal(addPurchase("n"), () => run(addPurchase("pool")), addItem("lastval()", "n"))), replaced);
    await transaction(async () => {
      for (const buyer of buyers) await runLocal(addPurchase(buyer), addItem("lastval()", buyer));
      // The first table has no sequence, and the second table has another sequence.
      await runLocal(addPurchase("a"), () => runLocal(audit.addItem(0, "none")), addItem("lastval()", "a"));
      await runLocal(addPurchase("b"), () => runLocal(audit.addPurchase("other")), ...currvals.map((read) => addItem(read, "b")));
      await runLocal(addPurchase("c"), () => runLocal(addPurchase("other")), "SELECT 'lastval()'", `${addPurchase("c")} RETURNING ${currvals[0]}`);
    });
    assert.deepEqual(await listItems(), ["aa", "bb", "bb", "xx", "yy", "zz"]);
  });
}
