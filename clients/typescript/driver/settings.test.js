// A local setting ends with its own transaction. Each program runs without gavel and inside gavel's transaction, and both runs must
// see the same. TestTypeScriptSettings runs this file with real servers.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";

import { connect } from "@gavel-tx/client";
import { PrismaPg } from "@prisma/adapter-pg";
import { PrismaClient } from "@prisma/client";
import { CompiledQuery, Kysely, PostgresDialect, sql } from "kysely";
import Cursor from "pg-cursor";

import { fail, openLibrary, urls } from "./bank.js";
import { closers, openPool } from "./libraries/common.js";
import { createLog, createTenants, listPrograms } from "./tenants.js";

process.env.NODE_ENV = "test";
const admin = openPool(process.env.ADMIN_A);
after(() => admin.end());
const tenants = await createTenants(admin);
const { reader, loader, schema, setTenant } = tenants;

/** Returns a registered library, and the steps of programs. */
async function open(t, name) {
  const { library, db, run } = await openLibrary(t, name, undefined, 4);
  const gavel = connect({ bank_a: db });
  t.after(() => gavel.close());
  const log = createLog(admin, tenants);
  const steps = (handle, list) => list.reduce(
    (before, step) => before.then(() => (typeof step === "string" ? library.sql(handle, step) : step(handle))), Promise.resolve());
  const transaction = (work, more = {}) => gavel.transaction(["bank_a"], work, more);
  return {
    ...tenants, ...log, library, db, run, gavel, transaction,
    local: (...list) => library.local(db, (handle) => steps(handle, list)),
    nested: (...list) => (handle) => library.nested(handle, (inner) => steps(inner, list)).catch((error) => assert.ok(error instanceof RangeError, error)),
    /** Runs a program without gavel and with gavel. */
    async compare(program, want, more = {}) {
      await program();
      assert.deepEqual(await log.takeSeen(), want, "without gavel");
      await transaction(program, more);
      assert.deepEqual(await log.takeSeen(), want);
    },
  };
}

for (const name of Object.keys(closers)) {
  test(`${name}: each transaction sees only its own tenant`, async (t) => {
    const app = await open(t, name);
    for (const [program, want] of listPrograms(app)) await app.compare(program, want);
  });

  test(`${name}: a rollback to a savepoint restores the transaction's own tenant`, async (t) => {
    const { compare, local, run, see, nested } = await open(t, name);
    // Only the controlled transactions of Kysely have methods for savepoints.
    const undo = (...list) => (name === "kysely" ? ["SAVEPOINT s", ...list, "ROLLBACK TO s"] : [nested(...list, fail)]);
    const keep = (...list) => (name === "kysely" ? ["SAVEPOINT s", ...list, "RELEASE s"] : [nested(...list)]);
    await compare(async () => {
      await local(setTenant("ann"), ...undo(setTenant("bob")), see("undone"), () => run(see("pool")), see("again"));
      await local(...undo(setTenant("bob")), see("unset"));
      await local(setTenant("ann"), ...keep(see("within"), setTenant("bob")), see("released"));
      await run(see("after"));
    }, { undone: "ann", pool: "", again: "ann", unset: "", within: "ann", released: "bob", after: "" });
  });

  test(`${name}: a test's transactions keep their settings apart`, async (t) => {
    const { gavel, transaction, local, run, see, expectSeen } = await open(t, name);
    await gavel.testing.begin();
    try {
      await local(setTenant("ann"), see("library"));
      await run(see("fixture"));
      await transaction(async () => {
        await run(setTenant("bob"));
        await local(see("inherited"), setTenant("ann"), see("own"));
        await run(see("block"));
      });
      await assert.rejects(transaction(() => run(setTenant("ann")).then(fail)), RangeError);
      await transaction(() => run(see("next")));
      await run(expectSeen({ library: "ann", fixture: "", inherited: "bob", own: "ann", block: "bob", next: "" }));
    } finally {
      await gavel.testing.rollback();
    }
  });
}

test("pg: each kind of setting is restored", async (t) => {
  const { compare, local, run, see } = await open(t, "pg");
  const names = ["search_path", "TimeZone", "xmloption", "work_mem", "DateStyle", "application_name", "role"];
  const all = `concat_ws('|', ${names.map((name) => `current_setting('${name}')`).join()})`;
  const [{ before }] = (await run(`SELECT ${all} AS before`)).rows;
  const assign = `SET LOCAL search_path = ${schema}, "A, ""b"; SET LOCAL TIME ZONE 'Asia/Tokyo'; SET LOCAL XML OPTION DOCUMENT;
    SET LOCAL work_mem = 2048; SET LOCAL DateStyle = German; SET LOCAL application_name = 'it''s \\'; SET LOCAL ROLE ${reader}`;
  const own = `${schema}, "A, ""b"|Asia/Tokyo|document|2MB|German, DMY|it's \\|${reader}`;
  await compare(() => local(assign, () => run(see("pool", all)), see("own", all)).then(() => run(see("after", all))), { pool: before, own, after: before });
});

test("pg: names and is_local can be parameters, and a client can run several transactions", async (t) => {
  const { compare, db, local, see } = await open(t, "pg");
  await compare(async () => {
    const client = await db.connect();
    const set = (tenant) => ["SELECT set_config($1, $2, $3)", ["App.Tenant", tenant, true]];
    // No statement waits for the one before.
    const texts = [["BEGIN"], set("ann"), [see("first")], ["COMMIT"], [see("between")], ["BEGIN"], [see("second")], ["COMMIT"]];
    await Promise.all(texts.map((args) => client.query(...args))).finally(() => client.release());
    // The catalog lacks this name, so only the parameter shows it.
    await local((own) => own.query("SELECT set_config($1, 'ann', true)", ["app.unlisted"]));
    await db.query(see("unlisted", "coalesce(current_setting('app.unlisted', true), '')"));
  }, { first: "ann", between: "", second: "", unlisted: "" });
});

test("pg: an inner transaction starts with the values of the block and the session, and restores them", async (t) => {
  const { transaction, gavel, local, run, see, takeSeen } = await open(t, "pg");
  await transaction(async () => {
    await run("SET app.tenant = bob");
    await local(see("session"), setTenant("ann"));
    await run(see("session again"));
    await gavel.transaction([], () => run(setTenant("cat")));
    await local(see("block"), setTenant("ann"), () => run(setTenant("bob")), see("own"));
    await run(see("block again"));
    await local(setTenant("ann"), "SET app.tenant = cat", see("wide"));
    await run(see("wide again"));
    await local(setTenant("ann"), "RESET app.tenant; SET LOCAL app.tenant = bob");
    await run(see("twice"));
    await local(setTenant("ann"), "SET app.tenant = bob", setTenant("ann"));
  });
  await run(see("committed"));
  assert.deepEqual(await takeSeen(), {
    "session": "bob", "session again": "bob", "block": "cat", "own": "ann", "block again": "bob", "wide": "cat", "wide again": "cat",
    "twice": "cat", "committed": "bob",
  });
});

test("pg: a savepoint undoes a session-wide value", async (t) => {
  const { compare, local, run, see } = await open(t, "pg");
  const undone = ["SAVEPOINT s", setTenant("cat"), "SET app.tenant = bob", "RESET ROLE", "ROLLBACK TO s"];
  await compare(async () => {
    await local(setTenant("ann"), `SET LOCAL ROLE ${reader}`, ...undone, see("own"), see("own role", "current_user"));
    await run(see("after"));
    await run(see("role", "current_user"));
  }, { "own": "ann", "own role": reader, "after": "", "role": "app" });
});

test("pg: a setting is switched by the role that may set it", async (t) => {
  const { compare, local, run, see } = await open(t, "pg");
  const state = "current_user || ' ' || current_setting('session_replication_role')";
  await compare(async () => {
    await local(`SET LOCAL ROLE ${loader}; SET LOCAL session_replication_role = replica`, `SET LOCAL ROLE ${reader}`, () => run(see("pool", state)), see("own", state));
    await local(`SET LOCAL ROLE ${loader}`, "SET LOCAL session_replication_role = replica", "RESET ROLE");
    await run(see("after", state));
  }, { pool: "app origin", own: `${reader} replica`, after: "app origin" });
});

test("pg: a session's user is restored with its role", async (t) => {
  const { db, run } = await openLibrary(t, "pg", process.env.ADMIN_A, 1);
  const gavel = connect({ bank_a: db });
  t.after(() => gavel.close());
  const read = async (client) => (await client.query("SELECT session_user || ' ' || current_user AS users")).rows[0].users;
  await run(`SET ROLE ${loader}`);
  const before = await read(db);
  await gavel.transaction(["bank_a"], async () => {
    const client = await db.connect();
    for (const text of ["BEGIN", "SET LOCAL SESSION AUTHORIZATION app", `SET LOCAL ROLE ${loader}`]) await client.query(text);
    assert.deepEqual([await read(db), await read(client), await read(db)], [before, `app ${loader}`, before]);
    await client.query("COMMIT");
  });
});

test("pg: a failed setting has its own error, and a savepoint recovers from it", async (t) => {
  const { compare, local, run, see } = await open(t, "pg");
  const failing = (text, code) => (client) => assert.rejects(client.query(text), { code });
  await compare(async () => {
    await local(
      failing(`${setTenant("ann")}; SAVEPOINT s; SELECT 1 / 0`, "22012"), "ROLLBACK TO s",
      failing("SET LOCAL wrok_mem = 1; SET LOCAL work_mem = 64", "42704"), "ROLLBACK TO s",
      failing("SET LOCAL dynamic_library_path = a", "42501"), "ROLLBACK TO s",
      failing("SELECT set_config('a b.c', '', true)", "42602"), "ROLLBACK TO s",
      failing("SELECT set_config('a..b', '', true)", "42602"), "ROLLBACK TO s", see("own"));
    await run(see("after"));
  }, { own: "ann", after: "" });
});

test("pg: settings do not take the snapshot before a lock", async (t) => {
  const { transaction, local, run, see, takeSeen } = await open(t, "pg");
  const id = randomUUID();
  await transaction(async () => {
    await local("SET LOCAL app.unseen = 1", "SET LOCAL app.tenant = ann", `SET LOCAL search_path = ${schema}`);
    await local("SET LOCAL lock_timeout = '1min'", "LOCK TABLE acct IN ACCESS SHARE MODE", () => admin.query(`INSERT INTO acct VALUES ('${id}', 7)`),
      see("new row", `(SELECT bal::text FROM acct WHERE id = '${id}')`), see("tenant"), see("own", "current_setting('lock_timeout')"));
    await run(see("after", "current_setting('lock_timeout')"));
  }, { isolation: "repeatable read" });
  assert.deepEqual(await takeSeen(), { "new row": "7", "tenant": "", "own": "1min", "after": "0" });
});

test("pg: a restored timeout stays limited", async (t) => {
  const { transaction, local, run } = await open(t, "pg");
  await transaction(async () => {
    // The savepoint postpones the guard, so the session still has no limit.
    await run("SAVEPOINT s");
    await local("SET LOCAL statement_timeout = '20s'", "SELECT 1");
    const [{ limit }] = (await run("SELECT current_setting('statement_timeout') AS limit")).rows;
    assert.ok(!["0", "20s"].includes(limit), `the timeout is ${limit}`);
  }, { isolation: "repeatable read", timeout: 300_000 });
});

test("pg: a helper's timeout does not apply to the read of the catalog", async (t) => {
  const { transaction, local } = await open(t, "pg");
  const locker = await admin.connect();
  t.after(() => locker.release());
  // The read of the catalog waits for this lock.
  const delayRead = () => locker.query("BEGIN; LOCK pg_catalog.pg_policy").then(() => void locker.query("SELECT pg_sleep(3); COMMIT"));
  await transaction(() => local("SET LOCAL statement_timeout = '2s'", delayRead, "SELECT 1"));
});

test("pg: deferred triggers get the last settings", async (t) => {
  const [{ transaction, gavel, local, run, takeSeen, deferred, expectSeen }, refuse] = [await open(t, "pg"), "SET LOCAL app.refuse = on"];
  const work = () => local(setTenant("ann"), deferred).then(() => local("SAVEPOINT s", setTenant("bob"), "ROLLBACK TO s")).then(() => run("SELECT 1"));
  await transaction(work);
  assert.deepEqual(await takeSeen(), { deferred: "ann" });
  await gavel.testing.begin();
  try {
    await assert.rejects(transaction(() => local(refuse, deferred).then(() => run("SELECT 1"))), /the trigger has refused/);
    await run(expectSeen({}));
  } finally {
    await gavel.testing.rollback();
  }
});

test("pg: settings that a text does not show end with their transaction", async (t) => {
  const { compare, local, run, see } = await open(t, "pg");
  const state = "concat_ws(' ', current_user, current_setting('search_path'), current_setting('claims.id', true) || '.')";
  const fromJson = (client) => client.query("SELECT set_config(e ->> 0, e ->> 1, true) FROM json_array_elements($1) AS e", ['[["app.tenant", "ann"]]']);
  for (const setting of [`SELECT ${schema}.set_tenant('ann')`, "SELECT set_config('app.' || 'tenant', 'ann', true)", fromJson,
    "DO $$ BEGIN SET LOCAL app.tenant = ann; END $$"]) {
    await compare(() => local(setting, () => run(see("pool")), see("own")).then(() => local(see("after"))), { pool: "", own: "ann", after: "" });
  }
  await compare(async () => {
    await local(`DO $$ BEGIN SET LOCAL ROLE ${reader}; SET LOCAL search_path = pg_catalog; PERFORM set_config('claims.id', '7', true); END $$`, see("own", state));
    await run(see("after", `rtrim(${state}, ' .')`));
  }, { own: `${reader} pg_catalog 7.`, after: 'app "$user", public' });
});

test("pg: a function of the block changes a setting that a helper has set before", async (t) => {
  const { transaction, local, run, see, takeSeen } = await open(t, "pg");
  await transaction(async () => {
    await local(setTenant("ann"));
    await run(`SELECT ${schema}.set_tenant('bob')`);
    await local(see("inherited"), setTenant("cat"));
    await run(see("block"));
  });
  assert.deepEqual(await takeSeen(), { inherited: "bob", block: "bob" });
});

test("pg: a temporary table is dropped by the role that has created it", async (t) => {
  const { compare, local, see } = await open(t, "pg");
  const [create, count] = [(name) => `CREATE TEMP TABLE ${name} () ON COMMIT DROP`, "(SELECT count(*) FROM pg_class WHERE relnamespace = pg_my_temp_schema())"];
  await compare(() => local(create("first"), `SET LOCAL ROLE ${loader}`, create("second"), `SET LOCAL ROLE ${reader}`)
    .then(() => local(see("tables", count))), { tables: "0" });
});

test("pg: an extension's setting returns to its default", async (t) => {
  const { transaction, local, run, see, takeSeen } = await open(t, "pg");
  // The DO block loads the library that defines the setting.
  await transaction(() => local("SET LOCAL plpgsql.print_strict_params = on", "DO $$ BEGIN END $$")
    .then(() => run(see("after", "current_setting('plpgsql.print_strict_params')"))));
  assert.deepEqual(await takeSeen(), { after: "off" });
});

test("pg: a session-wide setting is private until its connection is released", async (t) => {
  const { transaction, db, run, see, takeSeen } = await open(t, "pg");
  await transaction(async () => {
    const [first, second, third] = [await db.connect(), await db.connect(), await db.connect()];
    await first.query("SET app.tenant = ann");
    await second.query("SET app.tenant = bob");
    for (const [label, client] of Object.entries({ first, second, third, pool: db })) await client.query(see(label));
    first.release();
    await run(see("passed"));
    await third.query(see("kept"));
  });
  assert.deepEqual(await takeSeen(), { first: "ann", second: "bob", third: "", pool: "", passed: "ann", kept: "" });
});

for (const name of ["pg", "knex", "kysely", "typeorm", "sequelize", "prisma"]) {
  test(`${name}: the pool's listeners set the tenant of each loan`, async (t) => {
    const [tenant, { library }] = [new AsyncLocalStorage(), await import(`./libraries/${name}.js`)];
    const assign = () => `SET app.tenant = '${tenant.getStore() ?? ""}'`;
    const pool = openPool(urls[0]).on("acquire", (client) => void (tenant.getStore() && client.query(assign())));
    const resets = /** @type {Promise<unknown>[]} */ ([]);
    pool.on("release", (_, client) => resets.push(client.query("DISCARD ALL")));
    const db = await {
      pg: () => pool,
      knex: () => ((db) => (db.client.pool.on("acquireSuccess", (_, client) => client.query(assign())), db))(library.open(urls[0])),
      kysely: () => new Kysely({ dialect: new PostgresDialect({ pool: openPool(urls[0]), onReserveConnection: async (connection) => {
        await connection.executeQuery(CompiledQuery.raw(assign()));
      } }) }),
      typeorm: () => library.open(urls[0]).then((source) => (source.driver.master.on("acquire", (client) => client.query(assign())), source)),
      sequelize: () => library.open(urls[0]).addHook("afterPoolAcquire", (client) => client.query(assign())),
      prisma: () => new PrismaClient({ adapter: new PrismaPg(pool) }),
    }[name]();
    const [gavel, { see, takeSeen }] = [connect({ bank_a: db }), createLog(admin, tenants)];
    t.after(() => Promise.all([gavel.close(), closers[name](db), name === "pg" || pool.end()]));
    const run = async (label) => await library.sql(library.direct?.(db) ?? db, see(label));
    await gavel.transaction(["bank_a"], async () => {
      await tenant.run("ann", () => library.local(db, async (own) => {
        await tenant.run(undefined, () => run("guest"));
        await library.sql(own, see("ann"));
      }));
      await Promise.all(["bob", "cat"].map((key) => tenant.run(key, () => run(key))));
      await run("after");
    });
    await Promise.all(resets);
    assert.deepEqual(await takeSeen(), { guest: "", ann: "ann", bob: "bob", cat: "cat", after: "" });
  });
}

test("pg: without helpers, nothing more is sent", async (t) => {
  const { transaction, db, local, run } = await open(t, "pg");
  let sent = "";
  db.on("connect", ({ connection: { stream } }) => {
    const write = stream.write.bind(stream);
    t.mock.method(stream, "write", (data, ...rest) => ((sent += String(data)), write(data, ...rest)));
  });
  await transaction(() => Promise.all([setTenant("ann"), "SET work_mem = 4096", `SELECT ${schema}.set_tenant('bob')`].map(run)));
  assert.doesNotMatch(sent, /SHOW|SET LOCAL "|gavel_setting/);
  await transaction(() => local("SELECT 'SET LOCAL a.b = 1'"));
  assert.doesNotMatch(sent, /SHOW "|SET LOCAL "/);
  await transaction(() => local(setTenant("ann")));
  assert.match(sent, /SHOW "/);
});

test("prisma: each batch of an extension has its own tenant", async (t) => {
  const { compare, db, see } = await open(t, "prisma");
  const withTenant = (tenant) => db.$extends({ query: {
    $executeRawUnsafe: async ({ args, query }) => {
      await db.$executeRawUnsafe(see(`beside ${tenant}`));
      return (await db.$transaction([db.$executeRaw`SELECT set_config(${"app.tenant"}, ${tenant}, true)`, query(args)]))[1];
    },
  } });
  await compare(async () => {
    await Promise.all(["ann", "bob"].map((tenant) => withTenant(tenant).$executeRawUnsafe(see(tenant))));
    await db.$executeRawUnsafe(see("after"));
  }, { "ann": "ann", "bob": "bob", "beside ann": "", "beside bob": "", "after": "" });
});

test("typeorm: a query runner's repositories, builders and subscribers belong to its transaction", async (t) => {
  const { compare, db, see, visible } = await open(t, "typeorm");
  const read = (builder) => builder.select(visible, "seen").from("(SELECT 1)", "one").getRawOne().then(({ seen }) => `'${seen}'`);
  db.subscribers.push({ afterInsert: ({ manager, entity }) => manager.query(see(entity.id.slice(36))) });
  const save = (manager, label) => manager.getRepository("acct").save({ id: randomUUID() + label, bal: 0 });
  await compare(async () => {
    const runner = db.createQueryRunner();
    const { manager } = runner;
    await runner.startTransaction();
    await runner.query(setTenant("ann"));
    await db.query(see("builder", await read(manager.createQueryBuilder())));
    await manager.getRepository("acct").query(see("repository"));
    await manager.queryRunner.query(see("runner"));
    await save(manager, "saved");
    await runner.commitTransaction();
    await manager.query(see("ended")).finally(() => runner.release());
    await db.transaction((own) => own.query(setTenant("bob")).then(() => save(db.manager, "root")).then(() => save(own, "callback")));
  }, { builder: "ann", repository: "ann", runner: "ann", saved: "ann", ended: "", root: "", callback: "bob" });
});

test("typeorm: each transaction and each save has its own events, runner and settings", async (t) => {
  const [{ compare, db, see }, tenant, reported] = [await open(t, "typeorm"), new AsyncLocalStorage(), /** @type {string[]} */ ([])];
  db.subscribers.push({
    afterTransactionStart: ({ queryRunner }) => queryRunner.query(setTenant((queryRunner.data.tenant = tenant.getStore() ?? ""))),
    beforeInsert: ({ manager }) => manager.query(see("save")),
    afterTransactionCommit: ({ queryRunner }) => queryRunner.data.tenant && reported.push(queryRunner.data.tenant),
  });
  await compare(async () => {
    for (const key of ["ann", "bob"]) await tenant.run(key, () => db.transaction((manager) => manager.query(see(key))));
    await tenant.run("cat", () => db.getRepository("acct").save({ id: randomUUID(), bal: 0 }));
    await db.query(see("after"));
  }, { ann: "ann", bob: "bob", save: "cat", after: "" });
  assert.deepEqual(reported, ["ann", "bob", "cat", "ann", "bob", "cat"]);
});

test("typeorm: the block continues after a caught error of save", async (t) => {
  const { compare, db, see } = await open(t, "typeorm");
  db.subscribers.push({ beforeInsert: ({ manager }) => manager.query(setTenant("ann")).then(fail) });
  await compare(() => assert.rejects(db.manager.save("acct", { id: randomUUID(), bal: 0 }), RangeError).then(() => db.query(see("after"))), { after: "" });
});

test("typeorm: a save that fails after a write commits nothing", async (t) => {
  const [{ transaction, db, run }, id] = [await open(t, "typeorm"), randomUUID()];
  db.subscribers.push({ afterInsert: fail });
  await assert.rejects(transaction(() => assert.rejects(db.manager.save("acct", { id, bal: 0 }), RangeError)), /failed after it had written rows/);
  await assert.rejects(transaction(() => db.manager.save("acct", { id, bal: 0 })), RangeError);
  assert.deepEqual(await run(`SELECT FROM acct WHERE id = '${id}'`), []);
});

test("typeorm: a copy of the data source creates its own runners", async (t) => {
  const { compare, db, see } = await open(t, "typeorm");
  const copyFor = (tenant) => Object.assign(Object.create(Object.getPrototypeOf(db)), db, { driver: Object.assign(Object.create(db.driver), {
    createQueryRunner(mode) {
      const runner = db.driver.createQueryRunner(mode);
      const query = runner.query.bind(runner);
      return Object.assign(runner, { query: (text) => query(`SET app.tenant = ${tenant}`).then(() => query(text)).finally(() => query("RESET app.tenant")) });
    },
  }) });
  await compare(() => Promise.all(["ann", "bob"].map((tenant) => copyFor(tenant).query(see(tenant)))), { ann: "ann", bob: "bob" });
});

test("typeorm: an inner transaction's repository has the class of its entity", async (t) => {
  const { transaction, db } = await open(t, "typeorm");
  class Account { id = ""; }
  await transaction(() => db.transaction(async (manager) => assert.equal(manager.getRepository(Account).target, Account)));
});

test("kysely: a stream belongs to its transaction", async (t) => {
  const { visible, setTenant } = tenants;
  const db = new Kysely({ dialect: new PostgresDialect({ pool: openPool(urls[0]), cursor: Cursor }) });
  const gavel = connect({ bank_a: db });
  t.after(() => Promise.all([gavel.close(), db.destroy()]));
  const stream = async (handle) => {
    for await (const { seen } of handle.selectNoFrom(sql.raw(visible).as("seen")).stream()) return seen;
  };
  const program = () => db.transaction().execute((trx) => sql.raw(setTenant("ann")).execute(trx).then(async () => [await stream(db), await stream(trx)]));
  assert.deepEqual([await program(), await gavel.transaction(["bank_a"], program)], [["", "ann"], ["", "ann"]]);
});

test("sequelize: queries without a transaction belong to the transaction of useCLS", async (t) => {
  const { compare, db, see } = await open(t, "sequelize");
  const storage = new AsyncLocalStorage();
  t.after(() => delete db.Sequelize._cls);
  db.Sequelize.useCLS({
    bind: (run) => run, run: (run) => storage.run(new Map(storage.getStore()), run),
    get: (key) => storage.getStore()?.get(key), set: (key, value) => storage.getStore()?.set(key, value),
  });
  await compare(async () => {
    await db.transaction(async (transaction) => {
      await db.query(setTenant("ann"));
      await db.transaction(() => db.query(see("other")).then(() => db.query(see("explicit"), { transaction })));
      await db.transaction({ transaction }, () => db.query(see("savepoint")));
    });
    await db.query(see("after"));
  }, { other: "", explicit: "ann", savepoint: "ann", after: "" });
});
