// Ordinary mistakes, and forms of pg that the table of behaviours does not have. TestTypeScriptMistakes runs this file
// with real servers. An unhandled rejection or event fails it, and so does a timer that keeps the process alive.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import http from "node:http";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import tls from "node:tls";

import { AbortedError, connect, HeuristicError, LockLostError, RefusedError, sqlstate } from "@gavel-tx/client";
import pg from "pg";
import Cursor from "pg-cursor";

const { BANK_A: urlA = "", BANK_B: urlB = "", CERTS: certs = "" } = process.env;
const gavel = connect();
const [poolA, poolB] = [urlA, urlB].map((connectionString) => new pg.Pool({ connectionString }));
after(() => Promise.all([poolA.end(), poolB.end()]));

const transaction = (work, options = {}) => gavel.transaction(["bank_a", "bank_b"], work, options);
const fail = () => Promise.reject(new RangeError("the application failed"));
// The error has the name of pg's class.
const abortedWith = (code) => (error) => error instanceof AbortedError && error.sqlstate === code;
const expired = { name: "AbortedError", reason: "TRANSACTION_EXPIRED" };

/** Opens an account at both banks. `add` is a statement, and `expect` wants the changes at the banks. */
async function account() {
  const id = randomUUID();
  for (const pool of [poolA, poolB]) await pool.query("INSERT INTO acct VALUES ($1, 1000)", [id]);
  const change = async (pool) => (await pool.query("SELECT bal FROM acct WHERE id = $1 FOR UPDATE", [id])).rows[0].bal - 1000;
  return {
    id,
    add: (amount) => `UPDATE acct SET bal = bal + ${amount} WHERE id = '${id}'`,
    expect: async (a, b = 0) => assert.deepEqual([await change(poolA), await change(poolB)], [a, b]),
  };
}

async function openClient(t, config = {}) {
  const client = new pg.Client({ connectionString: urlA, ...config });
  t.after(() => client.end());
  await client.connect();
  return client;
}

function smallPool(t) {
  const pool = new pg.Pool({ connectionString: urlA, max: 1 });
  t.after(() => pool.end());
  return pool;
}

/** Returns a promise with the function that fulfils it. */
function gate() {
  let open = (value) => value;
  return Object.assign(new Promise((resolve) => (open = resolve)), { open });
}

test("a late statement is refused after its code has used the same client through the pool", async (t) => {
  const [pool, { add, expect }, ended] = [smallPool(t), await account(), gate()];
  const client = await pool.connect();
  let late = Promise.resolve({});
  await assert.rejects(transaction(async (tx) => {
    await tx.join("bank_a", client);
    late = ended.then(() => pool.query("SELECT 1")).then(() => client.query(add(1)));
    await fail();
  }), RangeError);
  client.release();
  ended.open(undefined);
  await assert.rejects(late);
  await expect(0);
});

test("a join after a failure guards its client, also if the program does not wait for it", async (t) => {
  const [client, { add, expect }] = [await openClient(t, { connectionString: urlB }), await account()];
  await assert.rejects(transaction(async (tx) => {
    const a = await tx.join("bank_a", poolA);
    await assert.rejects(a.query("COMMIT"));
    await assert.rejects(a.query("SELECT 1"), AbortedError);
    void tx.join("bank_b", client);
    await client.query(add(1));
  }), AbortedError);
  await expect(0);
});

test("an ignored error of a pool rolls back, unless another pool joins in its place", async () => {
  const [ended, { add, expect }] = [new pg.Pool({ connectionString: urlB }), await account()];
  await ended.end();
  const transfer = (pools) => transaction(async (tx) => {
    await (await tx.join("bank_a", poolA)).query(add(-1));
    for (const pool of pools) await tx.join("bank_b", pool).then((b) => b.query(add(1)), () => undefined);
  });
  await assert.rejects(transfer([ended]), AbortedError);
  await transfer([ended, poolB]);
  await expect(-1, 1);
});

test("a client with an open transaction cannot join, and keeps that transaction", async (t) => {
  const [client, { add, expect }] = [await openClient(t), await account()];
  await client.query(`BEGIN; ${add(1)}`);
  await assert.rejects(transaction((tx) => tx.join("bank_a", client)), /join the client before its BEGIN/);
  await client.query("COMMIT");
  await expect(1);
});

test("work that does not wait for join belongs to the branch", async (t) => {
  const [client, { add, expect }] = [await openClient(t), await account()];
  for (const source of [client, new Proxy(client, {})]) {
    await assert.rejects(gavel.transaction([], async (tx) => {
      await Promise.all([tx.join("bank_a", source), source.query(add(1))]);
      await fail();
    }), RangeError);
  }
  await client.query(add(4));
  await expect(4);
});

test("SET TRANSACTION keeps the settings before it", () => transaction(async (tx) => {
  const a = await tx.join("bank_a", poolA);
  await a.query("SET LOCAL app.tenant = 'x' -- a comment");
  await a.query("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ");
  await a.query("SET TRANSACTION NOT DEFERRABLE");
  const { rows } = await a.query("SELECT current_setting('app.tenant') AS t, current_setting('transaction_isolation') AS i");
  assert.deepEqual(rows, [{ t: "x", i: "repeatable read" }]);
}));

test("LOCK TABLE comes before the snapshot in each form of query", async (t) => {
  const [client, text] = [await openClient(t), "LOCK TABLE acct IN ROW SHARE MODE"];
  for (const lock of [
    () => client.query({ text, name: "lock" }),
    () => once(client.query(new pg.Query(text)), "end"),
    () => client.query(new Cursor(text)).read(1),
  ]) {
    await transaction(async (tx) => {
      await tx.join("bank_a", client);
      const { id } = await account();
      const [, { rowCount }] = await Promise.all([lock(), client.query("SELECT FROM acct WHERE id = $1", [id])]);
      assert.equal(rowCount, 1);
    }, { isolation: "repeatable read" });
  }
});

test("each form of query runs in the branch, and is refused after it", async (t) => {
  const [client, { add, expect }] = [await openClient(t), await account()];
  const called = (send) => new Promise((resolve, reject) => send((error) => (error ? reject(error) : resolve(0))));
  const forms = [
    (db) => db.query({ text: add(1), name: "named" }),
    (db) => called((done) => db.query(add(1), done)),
    (db) => called((done) => db.query(add(1), [], done)),
    (db) => called((callback) => db.query({ text: add(1), callback })),
    (db) => once(db.query(new pg.Query(add(1))), "end"),
    (db) => db.query(new Cursor(`${add(1)} RETURNING bal`)).read(5),
  ];
  for (const source of [client, smallPool(t)]) {
    const ended = gate();
    const { late } = await transaction(async (tx) => {
      const db = await tx.join("bank_a", source);
      await Promise.all(forms.map((form) => form(db)));
      return { late: ended.then(() => Promise.all(forms.map((form) => assert.rejects(form(db), RefusedError)))) };
    });
    ended.open(0);
    await late;
  }
  await expect(2 * forms.length);
});

test("queued statements commit with the function, and never run after its rollback", async (t) => {
  const { add, expect } = await account();
  for (const source of [poolA, await openClient(t, { pipeline: true })]) {
    const forget = (first, end) => transaction(async (tx) => {
      const a = await tx.join("bank_a", source);
      for (const statement of [first, add(1), new pg.Query(add(1))]) a.query(statement);
      await end();
    });
    await assert.rejects(forget("SELECT pg_sleep(60)", fail), RangeError);
    await assert.rejects(forget("SELECT 1/0", () => undefined), abortedWith("22012"));
    await assert.rejects(forget("ROLLBACK", () => undefined), AbortedError);
    await assert.rejects(forget("ROLLBACK AND CHAIN", () => undefined), AbortedError);
    await forget("SELECT 1", () => undefined);
  }
  await expect(4);
});

test("a forgotten await rolls back the half that was done", async () => {
  const { add, expect } = await account();
  await assert.rejects(transaction(async (tx) => {
    const [a, b] = [await tx.join("bank_a", poolA), await tx.join("bank_b", poolB)];
    await a.query(add(-1));
    b.query("SELECT 1").then(() => b.query(add(1))).catch(() => undefined);
  }), /await all work/);
  for (const forget of [(tx) => tx.join("bank_b", poolB), (tx) => tx.join("bank_b", {}), (tx) => tx.publish("bank_a", {})]) {
    await assert.rejects(transaction(async (tx) => {
      await (await tx.join("bank_a", poolA)).query(add(-1));
      forget(tx);
    }), TypeError);
  }
  await expect(0, 0);
});

test("a text that commits by its end is heuristic", async () => {
  const { add, expect } = await account();
  await assert.rejects(transaction(async (tx) => (await tx.join("bank_a", poolA)).query(`ROLLBACK; ${add(1)}`)), HeuristicError);
  await expect(1);
});

test("a ROLLBACK by the program keeps its error", () => assert.rejects(transaction(async (tx) => {
  await (await tx.join("bank_a", poolA)).query("ROLLBACK");
  await fail();
}), RangeError));

test("a separate transaction cannot have the client of the transaction around it", async (t) => {
  const [client, { add, expect }] = [await openClient(t), await account()];
  await assert.rejects(transaction(async (outer) => {
    await outer.join("bank_a", client);
    await assert.rejects(transaction((inner) => inner.join("bank_a", client), { separate: true }), /in a transaction already/);
    await transaction(async (inner) => (await inner.join("bank_b", poolB)).query(add(1)), { separate: true });
    await client.query(add(1));
    await assert.rejects(gavel.lock(randomUUID(), fail), /within the lock/);
    await outer.join("bank_a", poolA);
  }), /has joined already/);
  await expect(0, 1);
});

test("a client that is released too early stays in its branch", async (t) => {
  const [pool, { add, expect }] = [smallPool(t), await account()];
  let other;
  await assert.rejects(transaction(async (tx) => {
    const client = await tx.join("bank_a", await pool.connect());
    await client.query(add(1));
    client.release();
    other = pool.query(add(2));
    await fail();
  }), RangeError);
  await other;
  await expect(2);
});

test("a context that a socket or a pool has kept refuses no other work", async (t) => {
  const [pool, { add, expect }] = [smallPool(t), await account()];
  const ended = gate();
  const { client, pooled } = await transaction(async (tx) => {
    const [client, pooled] = [await openClient(t, { connectionString: urlB }), await pool.connect()];
    await Promise.all([tx.join("bank_b", client), tx.join("bank_a", pooled)]);
    // The pool serves its first waiter in the context of this call.
    ended.then(() => pool.query(add(1)));
    return { client, pooled };
  });
  await new Promise((resolve) => client.query("SELECT 1", () => resolve(client.query(add(1)))));
  const waiter = pool.query(add(1));
  ended.open(0);
  await ended;
  pooled.release();
  await waiter;
  await pool.query("SELECT 1");
  await expect(2, 1);
});

test("a late statement is refused while the pool has lent the client again", async (t) => {
  const [pool, { add, expect }] = [smallPool(t), await account()];
  const [client, ended] = [await pool.connect(), gate()];
  const { late } = await transaction(async (tx) => {
    await tx.join("bank_a", client);
    return { late: ended.then(() => client.query(add(1))) };
  });
  client.release();
  const again = await pool.connect();
  ended.open(0);
  await assert.rejects(late, RefusedError).finally(() => again.release());
  await expect(0);
});

test("a wrapper that sends one statement at a time can join", async (t) => {
  const [client, { add, expect }] = [await openClient(t), await account()];
  let last = Promise.resolve();
  const wrapper = { query: (text) => (last = last.then(async () => void (await client.query(text)))) };
  await transaction(async (tx) => (await tx.join("bank_a", wrapper)).query(add(1)));
  await expect(1);
});

test("a wrapper needs the option pg if the module is not in Node's cache", () => {
  const program = `
    import { createRequire } from "node:module";
    import { connect } from "@gavel-tx/client";
    import pg from "pg";
    const { cache } = createRequire(import.meta.url);
    for (const file in cache) delete cache[file];
    const client = new pg.Client(process.env.BANK_A);
    await client.connect();
    const join = (gavel) => gavel.transaction([], (tx) => tx.join("bank_a", { query: (text) => client.query(text) }));
    console.log(await join(connect()).catch(String));
    await join(connect({}, { pg }));
    await client.end();`;
  const options = { cwd: new URL(".", import.meta.url) };
  assert.match(String(execFileSync(process.execPath, ["--input-type=module", "--eval", program], options)), /if pg is bundled/);
});

test("the timeout ends the wait for an exhausted pool, and frees the pool", async (t) => {
  const pool = smallPool(t);
  for (const wait of [(tx) => tx.join("bank_b", pool), () => pool.query("SELECT 1")]) {
    await assert.rejects(transaction(async (tx) => {
      await tx.join("bank_a", pool);
      await wait(tx);
    }, { timeout: 300 }), expired);
  }
  await pool.query("SELECT 1");
});

test("a cursor that is left open costs its connection, and nothing remains", async (t) => {
  const [pool, { add, expect }] = [smallPool(t), await account()];
  await assert.rejects(transaction(async (tx) => {
    const a = await tx.join("bank_a", pool);
    await a.query(add(1));
    await a.query(new Cursor("SELECT generate_series(1, 9)")).read(1);
    await fail();
  }), RangeError);
  await pool.query(add(2));
  await expect(2);
});

/** Starts a server that passes its connections on to the first bank, after `accept`. */
async function relay(t, address, accept = async (socket) => socket) {
  const { hostname, port } = new URL(urlA);
  const server = net.createServer(async (plain) => {
    const socket = await accept(plain.on("error", () => undefined));
    const bank = net.connect(Number(port), hostname).on("error", () => socket.destroy());
    socket.on("error", () => undefined).on("close", () => bank.destroy()).pipe(bank).pipe(socket);
  });
  t.after(() => void server.close());
  await once(server.listen(address), "listening");
  return { server, port: /** @type {net.AddressInfo} */ (server.address()).port };
}

/** Fails a function while its statement runs. */
const abandon = (client) => assert.rejects(transaction(async (tx) => {
  await tx.join("bank_a", client);
  // The branch is open after this, so the next statement is sent at once.
  await client.query("SELECT 1");
  await Promise.all([client.query("SELECT pg_sleep(60)"), poolA.query("SELECT 1").then(fail)]);
}), RangeError);

test("a statement is cancelled over a Unix socket and over TLS, and its connection stays", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "gavel"));
  t.after(() => rmSync(dir, { recursive: true }));
  await relay(t, { path: join(dir, ".s.PGSQL.5432") });
  const files = (name) => Object.fromEntries(["ca", "cert", "key"].map((f) => [f, readFileSync(join(certs, name, `${f}.pem`))]));
  const secure = (socket) => new tls.TLSSocket(socket, { isServer: true, requestCert: true, ...files("coordinator") });
  const loopback = { host: "127.0.0.1", port: 0 };
  const direct = await relay(t, loopback, async (socket) => secure(socket));
  const asked = await relay(t, loopback, async (socket) => {
    await once(socket, "data");
    socket.write("S");
    return secure(socket);
  });
  const { username: user, password, pathname } = new URL(urlA);
  const login = { connectionString: undefined, user, password, database: pathname.slice(1) };
  const ssl = () => ({ ...files("app"), servername: "localhost" });
  for (const config of [
    { host: dir, port: 5432 },
    { ...loopback, port: asked.port, ssl: ssl() },
    { ...loopback, port: direct.port, ssl: ssl(), sslnegotiation: "direct" },
  ]) {
    const client = await openClient(t, { ...login, ...config });
    await abandon(client);
    await client.query("SELECT 1");
  }
});

test("cached plans are prepared again after DEALLOCATE, and given up after a hidden one", async (t) => {
  const [client, { id, expect }] = [await openClient(t), await account()];
  const deposit = (last = "SELECT") => transaction(async (tx) => {
    const joined = await tx.join("bank_a", client);
    await joined.query("UPDATE acct SET bal = bal + 1 WHERE id = $1", [id]);
    await joined.query(last);
  });
  const hasPlans = async () => (await client.query("SELECT FROM pg_prepared_statements")).rows.length > 0;
  for (let i = 0; i < 5; i++) await deposit();
  await assert.rejects(deposit("COMMIT"), AbortedError);
  await deposit();
  await deposit("DEALLOCATE ALL");
  await deposit();
  assert.equal(await hasPlans(), true);
  await client.query("DO 'BEGIN DEALLOCATE ALL; END'");
  await assert.rejects(deposit(), (error) => sqlstate(error) === "26000");
  await deposit();
  assert.equal(await hasPlans(), false);
  await expect(9);
});

test("a statement is cancelled through pgbouncer", async (t) => {
  const client = await openClient(t, { connectionString: process.env.POOLED_A });
  await abandon(client);
  await client.query("SELECT 1");
});

test("a connection is closed, with a warning, if its statement cannot be cancelled", async (t) => {
  const { server, port } = await relay(t, { host: "127.0.0.1", port: 0 });
  const client = await openClient(t, { connectionString: Object.assign(new URL(urlA), { port }).href });
  server.close();
  const warned = once(process, "warning");
  await abandon(client);
  assert.match((await warned)[0].message, /could not be cancelled/);
  await assert.rejects(client.query("SELECT 1"), /not queryable/);
});

test("a transaction does not outlive its lock", async () => {
  const [{ add, expect }, joined, released] = [await account(), gate(), gate()];
  const { late } = await gavel.lock(`it's \\ ${randomUUID()}`, async () => {
    await assert.rejects(transaction((tx) => tx.beginStatements("bank_a")), /use tx.join/);
    const late = transaction(async (tx) => {
      joined.open(await (await tx.join("bank_a", poolA)).query(add(1)));
      await released;
    });
    await Promise.race([joined, late]);
    return { late };
  });
  released.open(0);
  await assert.rejects(late, LockLostError);
  await expect(0);
});

const closers = {
  knex: (db) => db.destroy(), kysely: (db) => db.destroy(), drizzle: (db) => db.$client.end(), typeorm: (db) => db.destroy(),
  sequelize: (db) => db.close(), prisma: (db) => db.$disconnect(),
};

async function open(t, name) {
  const { library } = await import(`./libraries/${name}.js`);
  const db = await library.open(urlA);
  t.after(() => closers[name](db));
  return { library, db };
}

for (const name of Object.keys(closers)) {
  test(`${name} credits nothing if the other half of Promise.all fails, and loses no connection`, async (t) => {
    const [{ library, db }, { id, expect }] = [await open(t, name), await account()];
    // There are more rounds than any of the pools has connections.
    for (let round = 0; round < 12; round++) {
      let credits;
      await assert.rejects(transaction(async (tx) => {
        const [a, b] = await Promise.all([tx.join("bank_a", db), tx.join("bank_b", poolB)]);
        credits = assert.rejects(async () => {
          for (let i = 0; i < 10_000; i++) await library.add(a, id, 1);
        });
        if (round % 2) await b.query("SELECT 1");
        await fail();
      }), RangeError);
      await credits;
      await assert.rejects(transaction(async (tx) => void tx.join("bank_a", db)), TypeError);
    }
    await transaction(async (tx) => library.add(await tx.join("bank_a", db), id, 1));
    await expect(1);
  });
}

test("Drizzle over a client, and a query runner of TypeORM, can join", async (t) => {
  const { drizzle } = await import("drizzle-orm/node-postgres");
  const [db, { add, expect }] = [drizzle(await openClient(t)), await account()];
  const runner = (await open(t, "typeorm")).db.createQueryRunner();
  for (const work of [
    async (tx) => (await tx.join("bank_a", db)).execute(add(1)),
    async (tx) => (await tx.join("bank_a", runner)).query(add(1)),
  ]) {
    await assert.rejects(transaction((tx) => work(tx).then(fail)), RangeError);
    await transaction(work);
  }
  await runner.release();
  await expect(2);
});

test("Knex's executionPromise has the outcome", async (t) => {
  const { db } = await open(t, "knex");
  await (await transaction((tx) => tx.join("bank_a", db))).executionPromise;
  let outcome;
  await assert.rejects(transaction(async (tx) => {
    outcome = assert.rejects((await tx.join("bank_a", db)).executionPromise, RangeError);
    await fail();
  }));
  await outcome;
});

test("TypeORM's subscribers see each event once, and can use the manager after the commit", async (t) => {
  const [{ library, db }, { id, expect }] = [await open(t, "typeorm"), await account()];
  const events = [];
  const names = ["Start", "Commit", "Rollback"].flatMap((end) => [`beforeTransaction${end}`, `afterTransaction${end}`]);
  db.subscribers.push(Object.fromEntries(names.map((name) => [name, () => void events.push(name)])));
  await transaction(async (tx) => {
    const manager = await tx.join("bank_a", db);
    library.afterCommit(manager, () => manager.increment("acct", { id }, "bal", 1));
  });
  await assert.rejects(transaction((tx) => tx.join("bank_a", db).then(fail)), RangeError);
  assert.deepEqual(events, [...names.slice(0, 4), ...names.slice(0, 2), ...names.slice(4)]);
  await expect(1);
});

test("a library's isolation level holds, also under a lock", async (t) => {
  const { PrismaPg } = await import("@prisma/adapter-pg");
  const { PrismaClient } = await import("@prisma/client");
  const prisma = new PrismaClient({ adapter: new PrismaPg({ connectionString: urlA }), transactionOptions: { isolationLevel: "RepeatableRead" } });
  t.after(() => prisma.$disconnect());
  const [typeorm, sequelize] = [await open(t, "typeorm"), await open(t, "sequelize")];
  typeorm.db.options.isolationLevel = sequelize.db.options.isolationLevel = "REPEATABLE READ";
  const check = "SELECT 1 / (current_setting('transaction_isolation') = 'repeatable read')::int";
  for (const { library, db } of [typeorm, sequelize, { ...(await open(t, "prisma")), db: prisma.$extends({}) }]) {
    await gavel.lock(randomUUID(), () => transaction(async (tx) => library.sql(await tx.join("bank_a", db), check)));
  }
});

test("with global isolation, each statement waits while a cursor is open at another database", async (t) => {
  const request = t.mock.method(http, "request");
  await transaction(async (tx) => {
    const [a, b] = [await tx.join("bank_a", poolA), await tx.join("bank_b", poolB)];
    const cursor = a.query(new Cursor("SELECT generate_series(1, 3)"));
    for (let i = 0; i < 2; i++) {
      await cursor.read(1);
      await b.query("SELECT 1");
    }
    await cursor.close();
  }, { globalIsolation: "read committed" });
  assert.equal(request.mock.calls.filter((call) => Object(call.arguments.at(0)).path.endsWith("/AwaitCommits")).length, 2);
});

test("with global isolation, execute over several databases is refused", async () => {
  const statements = ["bank_a", "bank_b"].map((resource) => ({ resource, sql: "SELECT 1" }));
  await assert.rejects(connect({}, { globalIsolation: "read committed" }).execute(statements), /execute has no globalIsolation/);
});

const credit = "UPDATE acct SET bal = bal + 1 WHERE id = $1 RETURNING id";

test("a first statement with parameters shares a round trip with the opening, and gets only its own result", async (t) => {
  for (const pipeline of [false, true]) {
    const [client, { id, expect }] = [await openClient(t, { pipeline }), await account()];
    let trips = 0;
    client.connection.on("readyForQuery", () => trips++);
    const run = (text) => transaction(async (tx) => (await tx.join("bank_a", client)).query({ name: "first", text, values: [id] }));
    await assert.rejects(run("SELECT missing"), { code: "42703" });
    trips = 0;
    assert.deepEqual((await run(credit)).rows, [{ id }]);
    assert.equal(trips, 2);
    await assert.rejects(run("SELECT $1"), /must be unique/);
    await run(credit);
    await expect(2);
  }
});

test("a first statement does not run if the opening fails", async (t) => {
  const [client, { id, expect }] = [await openClient(t), await account()];
  await client.query("DECLARE gavel_guard CURSOR WITH HOLD FOR SELECT");
  await assert.rejects(transaction(async (tx) => {
    await tx.join("bank_a", client);
    await Promise.allSettled([client.query(credit, [id]), client.query("ROLLBACK"), client.query(credit, [id])]);
  }), abortedWith("42P03"));
  await expect(0);
});

test("CLOSE ALL neither removes the guard nor prevents the commit", async () => {
  const { add, expect } = await account();
  for (const client of [gavel, connect({}, { plainCommit: false })]) {
    const run = (last) => client.transaction(["bank_a"], async (tx) => {
      const a = await tx.join("bank_a", poolA);
      for (const statement of [add(1), "CLOSE ALL", last]) await a.query(statement);
    });
    await assert.rejects(run("COMMIT"), AbortedError);
    await run("SELECT 1");
  }
  await expect(2);
});

test("concurrent joins and statement lists promote a plain transaction", async (t) => {
  const [client, { add, expect }] = [await openClient(t, { connectionString: urlB }), await account()];
  await gavel.wait(await gavel.transaction([], async (tx) => {
    assert.equal(tx.id, "");
    await Promise.all([tx.join("bank_a", poolA), tx.join("bank_b", poolB)].map(async (db) => (await db).query(add(1))));
    return tx.id;
  }));
  await gavel.transaction([], async (tx) => {
    await (await tx.join("bank_a", poolA)).query(add(1));
    await client.query(["BEGIN", ...(await tx.beginStatements("bank_b")), add(1), ...(await tx.prepareStatements("bank_b"))].join("; "));
  });
  await expect(2, 2);
});

/** Commits plainly, with a deferred trigger that has the given body. */
async function commitWithTrigger(t, body, statement, options = {}) {
  const client = await openClient(t);
  await client.query(`CREATE TEMPORARY TABLE slow ();
    CREATE FUNCTION pg_temp.wait() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN ${body}; RETURN NULL; END$$;
    CREATE CONSTRAINT TRIGGER wait AFTER INSERT ON slow INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION pg_temp.wait()`);
  const work = async (tx) => (await tx.join("bank_a", client)).query(`${statement}; INSERT INTO slow DEFAULT VALUES`);
  await gavel.transaction([], work, options);
}

test("the timeout ends a plain COMMIT that waits in a deferred trigger", async (t) => {
  const { add, expect } = await account();
  await assert.rejects(commitWithTrigger(t, "PERFORM pg_sleep(60)", add(1), { timeout: 500 }), AbortedError);
  await expect(0);
});

test("a plain COMMIT that outlasts the server's limit is in doubt, and is not cancelled", async (t) => {
  const [holder, { add }] = [await openClient(t), await account()];
  await holder.query(`BEGIN; ${add(1)}`);
  await assert.rejects(commitWithTrigger(t, add(1), "SET statement_timeout = 0", { timeout: 2000 }), { name: "InDoubtError" });
});

test("a plain COMMIT whose completion is unknown is in doubt", async (t) => {
  await assert.rejects(commitWithTrigger(t, "RAISE SQLSTATE '40003'", "SELECT"), { name: "InDoubtError" });
});
