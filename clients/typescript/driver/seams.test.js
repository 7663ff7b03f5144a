// The private names of other libraries, the patches, and two copies of the client. TestTypeScriptSeams runs this file with
// real servers.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { dirname } from "node:path";
import { after, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { AbortedError, connect, Gavel, InDoubtError } from "@gavel-tx/client";
import { drizzle } from "drizzle-orm/node-postgres";
import knex from "knex";
import { Kysely, PostgresDialect } from "kysely";
import pg from "pg";

import { hasName } from "../dist/base/library.js";
import { closers, openPool } from "./libraries/common.js";

const require = createRequire(import.meta.url);
const { BANK_A: url = "", EXPRESS: expressPath = "express" } = process.env;
const observer = openPool(url);
after(() => observer.end());
const fail = () => Promise.reject(new RangeError("the application failed"));

/** Loads a package again, as a nested node_modules would have it. */
function loadCopy(name) {
  const folder = dirname(require.resolve(name));
  for (const file of Object.keys(require.cache)) if (file.startsWith(`${folder}/`)) Reflect.deleteProperty(require.cache, file);
  return require(name);
}

async function openLibrary(t, name) {
  const { library } = await import(`./libraries/${name}.js`);
  const db = await library.open(url, name === "knex" ? 2 : 1);
  t.after(() => closers[name](db));
  return { library, db, direct: library.direct?.(db) ?? db };
}

async function createAccount() {
  const id = randomUUID();
  await observer.query("INSERT INTO acct VALUES ($1, 0)", [id]);
  return {
    increment: `UPDATE acct SET bal = bal + 1 WHERE id = '${id}'`,
    readBalance: async () => Number((await observer.query("SELECT bal FROM acct WHERE id = $1 FOR UPDATE", [id])).rows[0].bal),
  };
}

async function listen(t, handler) {
  const server = createServer(handler);
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => (server.close(), server.closeAllConnections()));
  return `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}`;
}

/** Removes a declared name from an object and its prototypes, and expects a refusal that has the name. */
async function expectRefusal({ title }, object, name, run) {
  const restorers = [];
  for (const path of name.split("|").map((text) => text.split("."))) {
    const key = path.pop();
    for (let owner = path.reduce((value, step) => value?.[step], object); owner; owner = Object.getPrototypeOf(owner)) {
      const descriptor = Object.getOwnPropertyDescriptor(owner, key);
      if (descriptor && Reflect.deleteProperty(owner, key)) restorers.push(() => Object.defineProperty(owner, key, descriptor));
    }
  }
  assert.ok(restorers.length > 0, `${title} has no ${name}`);
  try {
    await assert.rejects(run, new RegExp(`${title} \\d+\\.\\S+ cannot join, because it has no ${name.replace("|", " or ")}:`));
  } finally {
    for (const restore of restorers) restore();
  }
}

const listNames = (names = {}) => Object.entries(names).flatMap(([owner, list]) => list.map((name) => [owner, name]));

// The objects that have the names of each group. For other groups, that is the library's instance.
const owners = {
  executor: (db) => db.getExecutor(),
  registeredExecutor: (db) => db.getExecutor(),
  root: (db) => db._originalClient,
  runner(db, t) {
    const runner = db.createQueryRunner();
    t.mock.method(db, "createQueryRunner", () => runner);
    return runner;
  },
  transaction(db, t) {
    const transaction = new db.Sequelize.Transaction(db, {});
    t.mock.method(db.Sequelize, "Transaction", function () { return transaction; });
    return transaction;
  },
  endedTransaction: (db) => db.transaction(async (transaction) => transaction),
  classWithCLS({ Sequelize }, t) {
    t.after(() => delete Sequelize._cls);
    return Sequelize.useCLS({ bind: fail, run: fail });
  },
};

for (const file of Object.keys(closers).filter((name) => name !== "pg")) {
  const { library: declared } = require(`../dist/libraries/${file}.js`);
  for (const [owner, name] of listNames(declared.names)) {
    test(`${file} is refused without ${name}`, async (t) => {
      const { db } = await openLibrary(t, file);
      await expectRefusal(declared, owners[owner]?.(db, t) ?? db, name, async () =>
        await connect({ bank_a: db }).transaction(["bank_a"], (tx) => tx.join("bank_a")));
    });
  }
  for (const [owner, name] of listNames(declared.optionalNames)) {
    test(`${file} has ${name}`, async (t) => {
      const { db } = await openLibrary(t, file);
      assert.ok(hasName((await owners[owner]?.(db, t)) ?? db, name));
    });
  }
}

const { library: declaredPg } = require("../dist/postgres/pg.js");
for (const [owner, name] of listNames(declaredPg.names)) {
  test(`pg is refused without ${name} in its ${owner}`, async (t) => {
    const client = new pg.Client(url);
    await client.connect();
    t.after(() => client.end());
    // After a real rename, pg could still run the probe.
    t.mock.method(client, "query", async () => ({ rows: [] }));
    await expectRefusal(declaredPg, owner === "events" ? Reflect.get(client.connection, "_events") : client, name, () =>
      connect().transaction(["bank_a"], (tx) => tx.join("bank_a", client)));
  });
}

test("pg has its optional names", () => {
  const objects = { client: new pg.Client(url), pool: observer, query: new pg.Query("SELECT 1") };
  for (const [owner, name] of listNames(declaredPg.optionalNames)) assert.ok(hasName(objects[owner], name), name);
});

const { library: declaredExpress } = require("../dist/libraries/http/express.js");
for (const [owner, name] of listNames(declaredExpress.names)) {
  test(`Express is refused without ${name}`, async (t) => {
    const app = require(expressPath)();
    const route = app.route("/").get(fail);
    // A new copy has not checked Express yet.
    const gavel = loadCopy("@gavel-tx/client").connect({ bank_a: (await openLibrary(t, "pg")).db });
    // Express cannot run without the name, so the test takes its steps.
    const service = await listen(t, (request, response) => {
      try {
        gavel.middleware()(Object.setPrototypeOf(request, app.request), response, () => (request.route = route, response.end()));
      } catch (error) {
        response.writeHead(500).end(error.message);
      }
    });
    t.mock.method(process, "cwd", () => expressPath);
    await expectRefusal(declaredExpress, { app, route, layer: app.router.stack[0] }[owner], name, () => gavel.transaction(["bank_a"], async () => {
      const response = await gavel.wrapFetch(fetch)(service);
      if (!response.ok) throw new Error(await response.text());
    }));
  });
}

test("Kysely is patched once, and gets all arguments", async (t) => {
  const { db: other } = await openLibrary(t, "kysely");
  const methods = new Set();
  for (const create of [connect, loadCopy("@gavel-tx/client").connect]) {
    create({ bank_a: (await openLibrary(t, "kysely")).db });
    methods.add(other.getExecutor().provideConnection);
  }
  assert.equal(methods.size, 1);

  class Executor extends other.getExecutor().constructor {
    provideConnection(...args) {
      return args;
    }
  }
  const [registered, unregistered] = [1, 2].map(() => Reflect.construct(Executor, [undefined, {}]));
  t.mock.method(other, "getExecutor", () => registered);
  connect({ bank_a: other });
  assert.equal(registered.provideConnection(fail, "options")[1], "options");
  assert.deepEqual(unregistered.provideConnection(fail, "options"), [fail, "options"]);
});

test("a destroyed instance of Knex is collected", async () => {
  setFlagsFromString("--expose-gc");
  const reference = await (async () => {
    const db = knex({ client: "pg", connection: url });
    connect({ bank_a: db });
    await db.destroy();
    return new WeakRef(db.client);
  })();
  for (let i = 0; i < 20 && reference.deref(); i++) await nextTurn().then(() => runInNewContext("gc")());
  assert.ok(!reference.deref());
});

test("a copy of Knex joins after its pool was replaced", async (t) => {
  const [{ db }, { increment, readBalance }] = [await openLibrary(t, "knex"), await createAccount()];
  const gavel = connect({ bank_a: db });
  await db.destroy();
  db.initialize();
  await assert.rejects(gavel.transaction(["bank_a"], () => db.withUserParams({}).raw(increment).then(fail)), RangeError);
  assert.equal(await readBalance(), 0);
});

const onPool = {
  kysely: (pool) => new Kysely({ dialect: new PostgresDialect({ pool }) }),
  knex: (connectionPool) => knex({ client: "pg", connectionPool }),
  drizzle: (pool) => drizzle(pool),
};
for (const [name, create] of Object.entries(onPool)) {
  test(`${name} joins if only its pool is registered`, async (t) => {
    const [{ db: pool }, { increment, readBalance }] = [await openLibrary(t, "pg"), await createAccount()];
    const { library } = await import(`./libraries/${name}.js`);
    const [db, gavel] = [create(pool), connect({ bank_a: pool })];
    const work = () => library.sql(db, increment).then(() => library.local(db, (handle) => library.sql(handle, increment)));
    await assert.rejects(gavel.transaction(["bank_a"], () => work().then(fail)), RangeError);
    await gavel.transaction(["bank_a"], work);
    assert.equal(await readBalance(), 2);
  });
}

for (const name of Object.keys(closers)) {
  test(`${name}: two copies of the client use one connection`, async (t) => {
    const [{ library, db, direct }, { increment, readBalance }] = [await openLibrary(t, name), await createAccount()];
    const clients = [connect, loadCopy("@gavel-tx/client").connect].map((create) => create({ bank_a: db }));
    const work = () => library.sql(direct, increment).then(() => library.local(db, (handle) => library.sql(handle, increment)));
    for (const gavel of [...clients, ...clients]) {
      await gavel.transaction(["bank_a"], work);
      await assert.rejects(gavel.transaction(["bank_a"], () => work().then(fail)), RangeError);
    }
    assert.equal(await readBalance(), 8);
  });
}

test("two copies of the client share the context and the error classes", async (t) => {
  const copy = loadCopy("@gavel-tx/client");
  assert.notEqual(copy.Gavel, Gavel);
  const error = new copy.LockLostError("lost", {});
  assert.deepEqual([AbortedError, InDoubtError, class extends AbortedError {}].map((type) => error instanceof type), [true, false, false]);

  const [{ db }, { increment, readBalance }] = [await openLibrary(t, "pg"), await createAccount()];
  const [caller, callee] = [connect(), copy.connect({ bank_a: db })];
  const service = await listen(t, require(expressPath)().use(callee.middleware()).get("/", async (_, response) => {
    await db.query(increment);
    response.end();
  }));
  const call = () => callee.wrapFetch(fetch)(service);
  await assert.rejects(caller.transaction(["bank_b"], () => call().then(fail)), RangeError);
  await caller.transaction(["bank_b"], call);
  assert.equal(await readBalance(), 1);
});

test("a transaction of another copy of the client must be separate", async (t) => {
  const [first, second, { increment, readBalance }] = [await openLibrary(t, "pg"), await openLibrary(t, "pg"), await createAccount()];
  const copy = loadCopy("@gavel-tx/client");
  const [outer, inner] = [connect({ bank_a: first.db }), copy.connect({ bank_a: second.db })];
  const work = (options) => inner.transaction(["bank_a"], () => second.db.query(increment), options);
  await assert.rejects(outer.transaction(["bank_a"], () => work()), /belongs to another client/);
  await assert.rejects(outer.transaction(["bank_a"], () => work({ separate: true }).then(fail)), RangeError);
  assert.equal(await readBalance(), 1);
});

test("a library's transaction refuses only the copies that have registered the library", async (t) => {
  const [{ library, db }, pool, { increment, readBalance }] = [await openLibrary(t, "knex"), await openLibrary(t, "pg"), await createAccount()];
  const [owner, other] = [connect({ bank_a: db }), loadCopy("@gavel-tx/client").connect({ bank_a: pool.db })];
  const run = (gavel) => library.local(db, () => gavel.transaction(["bank_a"], () => pool.db.query(increment)));
  await run(other);
  await assert.rejects(run(owner), /cannot join a library's transaction/);
  await assert.rejects(run(other.register({ bank_a: db })), /cannot join a library's transaction/);
  assert.equal(await readBalance(), 1);
});

test("a tracer finds its query in pg's queue", async (t) => {
  const [{ db }, { increment, readBalance }] = [await openLibrary(t, "pg"), await createAccount()];
  const seen = [];
  db.on("connect", (client) => {
    const { query } = client;
    client.query = (...args) => {
      const result = query.apply(client, args);
      seen.push(client._queryQueue.at(-1)?.text);
      return result;
    };
  });
  await connect({ bank_a: db }).transaction(["bank_a"], () => Promise.all([db.query(increment), db.query("SELECT 1")]));
  assert.deepEqual([seen, await readBalance()], [[increment, "SELECT 1"], 1]);
});
