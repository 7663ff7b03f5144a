// Registered libraries and services, in the forms that the table of behaviours does not have. TestTypeScriptApplications
// runs this file with real servers.
import assert from "node:assert/strict";
import { AsyncLocalStorage, AsyncResource } from "node:async_hooks";
import { randomUUID } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { after, test } from "node:test";
import { inspect } from "node:util";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { AbortedError, connect, InDoubtError, LockHeldError } from "@gavel-tx/client";
import fastify from "fastify";
import pg from "pg";
import { Sequelize } from "sequelize";

import { closers } from "./libraries/common.js";

const { BANK_A: url = "", EXPRESS: expressPath = "express" } = process.env;
const observer = new pg.Pool({ connectionString: url });
after(() => observer.end());
process.env.NODE_ENV = "test";

const fail = () => Promise.reject(new RangeError("the application failed"));
const express = createRequire(import.meta.url)(expressPath);
const loseContext = AsyncResource.bind((_, __, next) => next());

/** Returns the handle of a transaction of the library, and the function that commits it. */
async function beginUnmanaged(name, { db, library }) {
  if (name === "knex" || name === "sequelize") return db.transaction().then((trx) => [trx, () => trx.commit()]);
  if (name === "kysely") return db.startTransaction().execute().then((trx) => [trx, () => trx.commit().execute()]);
  if (name === "typeorm") {
    const runner = db.createQueryRunner();
    await runner.startTransaction();
    return [runner.manager, () => runner.commitTransaction().then(() => runner.release())];
  }
  return new Promise((resolve) => {
    const ended = library.local(db, (handle) => new Promise((end) => resolve([handle, () => (end(undefined), ended)])));
  });
}

/** Returns an application with one registered library and a new account. */
async function open(t, name) {
  const { library } = await import(`./libraries/${name}.js`);
  const [db, id] = [await library.open(url), randomUUID()];
  const gavel = connect({ bank_a: db });
  t.after(() => gavel.testing.rollback().then(() => closers[name](db)));
  await observer.query("INSERT INTO acct VALUES ($1, 0)", [id]);
  const direct = library.direct?.(db) ?? db;
  const text = (amount) => `UPDATE acct SET bal = bal + ${amount} WHERE id = '${id}'`;
  const transaction = (work, options = {}) => gavel.transaction(["bank_a"], work, options);
  const expect = async (want) =>
    assert.equal(Number((await observer.query("SELECT bal FROM acct WHERE id = $1 FOR UPDATE", [id])).rows[0].bal), want);
  return {
    gavel, library, db, id, text, transaction, expect,
    add: async (amount, handle = direct) => await library.sql(handle, text(amount)),
    sees: (want) => library.sql(direct, `SELECT 1 / (bal = ${want})::int FROM acct WHERE id = '${id}'`),
    /** Runs work in a transaction that fails, and then in a transaction that commits. */
    async expectJoined(work, want) {
      await assert.rejects(transaction(() => work().then(fail)), RangeError);
      await expect(0);
      await transaction(work);
      await expect(want);
    },
  };
}

/** Returns a function that calls the handler behind the middleware. */
function serve(t, gavel, handler) {
  const middleware = gavel.middleware();
  return listen(t, gavel, (request, response) =>
    middleware(request, response, () => middleware(request, response, () => handler(request, response))));
}

/** Returns a function that calls the handler. */
async function listen(t, gavel, handler) {
  const server = createServer(handler);
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => (server.close(), server.closeAllConnections()));
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  return (init = {}) => gavel.wrapFetch(fetch)(`http://127.0.0.1:${port}/1`, { method: "POST", ...init });
}

for (const name of Object.keys(closers)) {
  test(`${name}: concurrent statements and transactions of the library join`, async (t) => {
    const { library, db, add, transaction, expect, expectJoined } = await open(t, name);
    const local = (amount) => library.local(db, (handle) => add(amount, handle));
    await expectJoined(() => Promise.all([add(1), local(2), local(4), transaction(() => add(8))]), 15);
    await assert.rejects(transaction(() => add(1).then(() => assert.rejects(library.local(db, fail), RangeError))), AbortedError);
    await transaction((tx) => library.local(db, async (handle) => {
      await add(1, handle);
      // Only Kysely's controlled transactions have savepoints.
      const parent = name === "kysely" ? await tx.join("bank_a") : handle;
      await assert.rejects(library.nested(parent, (inner) => add(100, inner).then(fail)), RangeError);
    }));
    await expect(16);
  });

  test(`${name}: a savepoint of an inner transaction cannot undo concurrent work`, async (t) => {
    const { library, db, add, transaction, expect } = await open(t, name);
    const wrappers = [(work) => transaction(async (tx) => work(await tx.join("bank_a")))];
    // BEGIN in pg and the controlled transactions of Kysely have no callback.
    if (name !== "pg" && name !== "kysely") wrappers.push((work) => library.local(db, work));
    for (const inner of wrappers) {
      const undo = (work) => inner((handle) => library.nested(handle, () => work().then(fail)).catch(() => undefined));
      await transaction(() => add(1).then(() => undo(() => add(2).then(() => inner(() => add(4))))));
      await assert.rejects(transaction(() => undo(AsyncResource.bind(() => add(8)))), /undone concurrent work/);
    }
    await expect(wrappers.length);
  });

  test(`${name}: a connection from before the transaction or the test is refused`, async (t) => {
    const app = await open(t, name);
    const { gavel, add, transaction, expect } = app;
    const [early, commit] = await beginUnmanaged(name, app);
    try {
      await assert.rejects(transaction(() => add(1, early).catch(() => undefined)), /taken earlier/);
      await transaction(() => gavel.detached(() => add(2, early)));
      await gavel.testing.begin();
      await assert.rejects(add(4, early), (error) => /could not roll back/.test(inspect(error)));
    } finally {
      await gavel.testing.rollback().then(commit);
    }
    await expect(2);
  });

  // Drizzle and Prisma have transactions only with a callback.
  if (name !== "drizzle" && name !== "prisma") {
    test(`${name}: a savepoint of a transaction without a callback cannot undo concurrent work`, async (t) => {
      const app = await open(t, name);
      const { library, add, transaction, expect } = app;
      const undo = (work) => transaction(async () => {
        const [[handle, commit], outside] = [await beginUnmanaged(name, app), AsyncResource.bind(work)];
        await add(1, handle);
        await assert.rejects(library.nested(handle, (inner) => add(2, inner).then(() => outside()).then(fail)));
        await commit();
      });
      await undo(() => undefined);
      await assert.rejects(undo(() => add(4)), /undone concurrent work/);
      await expect(1);
    });
  }

  test(`${name}: a called service commits with its caller`, async (t) => {
    const { gavel, add, expectJoined } = await open(t, name);
    await expectJoined(await serve(t, gavel, (_, response) => add(1).then(() => response.end())), 1);
  });

  test(`${name}: transactions of the library are savepoints in a test`, async (t) => {
    const { gavel, library, db, add, sees, transaction, expect } = await open(t, name);
    await gavel.testing.begin();
    await library.local(db, (handle) => add(1, handle));
    await assert.rejects(library.local(db, (handle) => add(-5, handle)));
    await assert.rejects(library.local(db, (handle) => add(200_000, handle)));
    await assert.rejects(transaction(() => add(2).then(() => assert.rejects(transaction(fail)))), AbortedError);
    await transaction(() => transaction(() => add(4), { separate: true }));
    await sees(5);
    await gavel.testing.rollback();
    await expect(0);
  });
}

test("a rollback to any savepoint detects the work of another inner transaction", async (t) => {
  const { gavel, db, text, transaction, expect } = await open(t, "pg");
  // The digit names the sender: the outer transaction, or one of two inner transactions.
  const run = (...steps) => transaction(async () => {
    const inner = [await db.connect(), await db.connect()];
    for (const client of inner) await client.query("BEGIN");
    for (const step of steps) await [db, ...inner][step[0]].query(step.slice(1));
    for (const client of inner) await client.query("COMMIT");
  });
  await run("1 SAVEPOINT a", `2 ${text(1)}`, "1 SAVEPOINT b", `1 ${text(2)}`, "1 ROLLBACK TO b; RELEASE a");
  const losses = [
    ["1 SAVEPOINT A", `2 ${text(1)}`, "1 SAVEPOINT b", '1 ROLLBACK TO SAVEPOINT "a"'],
    ["1 SAVEPOINT a", `1 ${text(1)}`, "2 SAVEPOINT a", "1 ROLLBACK TO a"],
    ["1 SAVEPOINT a", `2 WITH changed AS (${text(1)}) SELECT 1`, "1 ROLLBACK TO a"],
    ["0 SAVEPOINT a", `1 ${text(1)}`, "0 ROLLBACK TO a"],
  ];
  for (const steps of losses) await assert.rejects(run(...steps), /undone concurrent work/);
  await gavel.testing.begin();
  await assert.rejects(run(...losses[0]), /undone concurrent work/);
  await expect(1);
});

test("a query of Prisma that is not awaited never runs, as in Prisma's own transaction", async (t) => {
  const { library, db, id, transaction, expect } = await open(t, "prisma");
  await library.local(db, async (handle) => void library.add(handle, id, 1));
  await transaction(async () => void library.add(db, id, 2));
  await expect(0);
});

test("Express restores a lost context for every kind of handler", async (t) => {
  const respond = (_, response) => response.json({});
  const applications = {
    route: (write) => express().use(loseContext).post("/:id", loseContext, write, respond),
    middleware: (write) => express().use(loseContext, write).post("/:id", respond),
    router: (write) => express().use(express.Router().use(loseContext, write, respond)),
    "mounted application": (write) => express().use(express().use(loseContext), write, respond),
    parameter: (write) => express().use(loseContext).param("id", write).post("/:id", respond),
    "after a parameter": (write) => express().param("id", loseContext).use("/:id", write).post("/:id", respond),
    "after detached work": (write, gavel, store) => express().use(
      (_, __, next) => gavel.detached(() => (store = AsyncResource.bind((callback) => callback()))).then(() => next()),
      (_, __, next) => store(next), write, respond,
    ),
    "error handler": (write) => express().use(
      (request, response, next) => loseContext(request, response, () => next(new RangeError())),
      (_, request, response, next) => write(request, response, () => loseContext(request, response, next)),
      respond,
    ),
  };
  for (const [name, build] of Object.entries(applications)) {
    await t.test(name, async (t) => {
      const { gavel, add, expectJoined } = await open(t, "pg");
      const app = build((_, __, next) => add(1).then(() => next()), gavel);
      await expectJoined(await listen(t, gavel, express().use(gavel.middleware(), app)), 1);
    });
  }
});

test("a request without a transaction does not continue in the transaction of another request", async (t) => {
  const { gavel, add, transaction, expect } = await open(t, "pg");
  // A session store connects on first use, so all its callbacks have the context of the first request.
  const newStore = (run) => (_, __, next) => void (run ??= AsyncResource.bind((callback) => callback()))(next);
  const write = (_, response) => add(1).then(() => response.end(), () => response.writeHead(500).end());
  const [store, app] = [newStore(), fastify().post("/:id", { preHandler: newStore() }, () => add(1).then(() => ({})))];
  await app.ready();
  const plain = (request, response) => store(request, response, () => gavel.middleware()(request, response, () => write(request, response)));
  for (const handler of [express().use(newStore(), write), app.routing, plain]) {
    const call = await serve(t, gavel, handler);
    await transaction(() => call());
    assert.equal((await call()).status, 200);
  }
  await expect(6);
});

test("Express keeps the transaction that a middleware begins, and no other transaction", async (t) => {
  const { gavel, add, transaction, expect, expectJoined } = await open(t, "pg");
  const write = (amount) => (_, response, next) => add(amount).then(() => response.end(), next);
  await expectJoined(await listen(t, gavel, express().use(express.Router().use(gavel.middleware()), write(1))), 1);
  const store = await transaction(async () => AsyncResource.bind((_, __, next) => next()));
  assert.equal((await (await listen(t, gavel, express().use(gavel.middleware(), store, write(2))))()).status, 200);
  const begin = (request, _, next) => transaction(() => new Promise((_, reject) => ((request.reject = reject), next()))).catch(next);
  await (await listen(t, gavel, express().use(
    gavel.middleware(), begin, loseContext, (request) => add(100).then(() => request.reject(new RangeError())),
    (_, request, response, next) => write(4)(request, response, next),
  )))();
  await expect(7);
});

test("Express keeps a transaction that a middleware begins in a callback without context", async (t) => {
  const { gavel, add, transaction, expect } = await open(t, "pg");
  const begin = (request, response, next) => request.resume().on("end", () =>
    transaction(() => new Promise((_, reject) => ((request.reject = reject), next()))).catch(() => response.end()));
  const write = (request) => add(100).then(() => request.reject(new RangeError()));
  await (await listen(t, gavel, express().use(gavel.middleware(), begin, loseContext, write)))({ body: "a" });
  await expect(0);
  // A background job has opened the connection of a store, and its transaction is still running.
  await assert.rejects(transaction(async () => {
    const store = AsyncResource.bind((_, __, next) => next());
    const app = express().use(gavel.middleware(), store, (_, response) => add(1).then(() => response.end()));
    await gavel.detached(async () => (await listen(t, gavel, app))());
    await fail();
  }), RangeError);
  await expect(1);
  // A queue resumes the request from an event of a later request, which has joined its caller.
  const queue = new EventEmitter();
  const wait = (_, __, next) => queue.once("turn", next).emit("waiting");
  const queued = await listen(t, gavel, express().use(gavel.middleware(), wait, (_, response) => add(2).then(() => response.end())));
  const answered = queued();
  await once(queue, "waiting");
  const call = await serve(t, gavel, (request, response) =>
    request.resume().on("end", () => (queue.emit("turn"), answered.then(() => response.end()))));
  await assert.rejects(transaction(() => call({ body: Buffer.alloc(1 << 20) }).then(fail)), RangeError);
  await expect(3);
});

test("Fastify refuses the work of a handler whose context a hook has lost", async (t) => {
  const { gavel, add, transaction, expect, expectJoined } = await open(t, "pg");
  const start = async (...preHandler) => {
    const app = fastify().post("/:id", { preHandler }, () => add(1).then(() => ({})));
    await app.ready();
    return listen(t, gavel, app.routing);
  };
  const join = (request, reply, done) => void gavel.middleware()(request.raw, reply.raw, done);
  const lost = await start(join, loseContext);
  let body = "";
  await assert.rejects(transaction(async () => (body = await (await lost()).text())), AbortedError);
  assert.match(body, /outside the transaction's context/);
  await expect(0);
  await expectJoined(await start(loseContext, join), 1);
  assert.equal((await lost()).status, 200);
  await expect(2);
});

test("a request that a handler injects into Fastify stays in the transaction", async (t) => {
  const { gavel, add, expectJoined } = await open(t, "pg");
  const app = fastify().addHook("preHandler", (request, reply, done) => void gavel.middleware()(request.raw, reply.raw, done));
  await app.get("/inner", () => add(1).then(() => ({}))).post("/:id", async () => (await app.inject("/inner")).json()).ready();
  await expectJoined(await listen(t, gavel, app.routing), 1);
});

test("a response from outside the context is refused", async (t) => {
  const { gavel, transaction } = await open(t, "pg");
  const lost = await serve(t, gavel, (request, response) => loseContext(request, response, () => response.end()));
  await assert.rejects(transaction(async () => assert.match(await (await lost()).text(), /outside the transaction's context/)), /409/);
  await transaction(await serve(t, gavel, (_, response) => gavel.detached(() => response.end())));
});

test("an error after the end of the response rolls back", async (t) => {
  const { gavel, add, transaction, expect } = await open(t, "pg");
  const respondFirst = (finish) => async (_, response) => {
    await add(1);
    response.end();
    await observer.query("SELECT pg_sleep(0.2)").then(finish);
  };
  const inExpress = (handler) => express().post("/:id", handler);
  // OpenTelemetry listens for the end of the response after it has called a layer.
  const traced = (handler) => express().use((_, response, next) => (next(), void response.once("close", () => undefined)), inExpress(handler));
  const inFastify = async (handler) => {
    const app = fastify().post("/:id", (request, reply) => handler(request, { reply, end: () => reply.send() }));
    await app.ready();
    return app.routing;
  };
  for (const mount of [(handler) => handler, inExpress, traced, inFastify]) {
    await assert.rejects(transaction(await serve(t, gavel, await mount(respondFirst(fail)))));
    await transaction(await serve(t, gavel, await mount(respondFirst(() => add(2)))));
  }
  // The reply of Fastify is a promise for the delivery of the response.
  await transaction(await serve(t, gavel, await inFastify((_, response) => add(1).then(response.end))));
  await transaction(await serve(t, gavel, await inFastify((_, response) => void add(1).then(response.end))));
  await transaction(await serve(t, gavel, await inFastify((_, { reply }) => add(1).then(() => void reply.hijack().raw.end()))));
  await expect(15);
});

test("an error after the start of the response rolls back, whatever the error handler does", async (t) => {
  const { gavel, add, transaction, expect } = await open(t, "pg");
  // The middleware of compression and express-session writes the head at once, and ends the response later.
  const endLater = (_, response, next) => {
    const end = response.end.bind(response);
    response.end = () => void (response.writeHead(200), setImmediate(end));
    next();
  };
  const respondAndFail = (method) => (_, response) => add(1).then(() => response[method]("a")).then(fail);
  const passError = (handler) => (request, response, next) => handler(request, response).catch(next);
  for (const handlers of [[endLater, respondAndFail("end")], [passError(respondAndFail("end"))], [passError(respondAndFail("write"))]]) {
    const app = express().post("/:id", ...handlers).use((_, request, response, next) => (response.headersSent ? response.end() : next()));
    await assert.rejects(transaction(await serve(t, gavel, app)), /answered 500/);
  }
  await expect(0);
  const skip = (reason) => (_, response, next) => (response.write("a"), next(reason));
  const respond = (_, response) => add(1).then(() => response.end());
  const router = express.Router().post("/:id", skip("route")).use(skip("router"));
  await transaction(await serve(t, gavel, express().use(router, respond)));
  await expect(1);
});

test("an unfinished BEGIN or a stricter level rolls back", async (t) => {
  const { db, add, transaction, expect } = await open(t, "pg");
  await assert.rejects(transaction(() => db.query("BEGIN").then(() => add(1))), /before an inner transaction/);
  await assert.rejects(transaction(() => add(1).then(() => db.query("BEGIN ISOLATION LEVEL SERIALIZABLE"))), /isolation level/);
  await expect(0);
});

test("callbacks of pg keep the transaction", async (t) => {
  const { db, text, expectJoined } = await open(t, "pg");
  await expectJoined(() => new Promise((resolve) => db.query(text(1), () => db.query(text(2), resolve))), 3);
});

test("a client's open transaction is neither committed nor rolled back", async (t) => {
  const { db, add, transaction, expect } = await open(t, "pg");
  const client = await db.connect();
  await client.query("BEGIN");
  await add(1, client);
  await assert.rejects(transaction((tx) => tx.join("bank_a", client)), /must not commit/);
  await client.query("COMMIT");
  client.release();
  await expect(1);
});

test("only detached work leaves the transaction", async (t) => {
  const { gavel, db, text, add, transaction, expect } = await open(t, "knex");
  await assert.rejects(transaction(() => gavel.detached(() => db.raw(text(1))).then(fail)), RangeError);
  const events = new EventEmitter();
  const [late] = /** @type {Promise<void>[]} */ (await transaction(async () => [once(events, "end").then(() => transaction(() => add(2)))]));
  events.emit("end");
  await assert.rejects(late, /gavel.detached/);
  await assert.rejects(transaction(() => gavel.execute([])), /separate: true/);
  await assert.rejects(transaction(() => connect().transaction([], fail)), /another client/);
  await expect(1);
});

test("derived instances and unmanaged transactions join", async (t) => {
  const forms = {
    async knex({ db, add }) {
      const trx = await db.withUserParams({}).transaction();
      await add(1, trx).then(() => trx.commit());
    },
    async kysely({ db, add }) {
      const trx = await db.withSchema("public").startTransaction().execute();
      await add(1, trx).then(() => trx.commit().execute());
    },
    async sequelize({ db, add }) {
      const transaction = await db.transaction();
      await add(1, transaction).then(() => transaction.commit());
    },
    async typeorm({ db, add }) {
      const runner = db.createQueryRunner("slave");
      await runner.startTransaction();
      await add(1, runner.manager).then(() => runner.commitTransaction()).then(() => runner.release());
    },
    async prisma({ db, library, id }) {
      const extended = db.$extends({ query: { $allOperations: ({ args, query }) => query(args) } });
      await extended.$transaction([library.add(extended, id, 3), library.add(extended, id, -2)]);
    },
  };
  for (const [name, form] of Object.entries(forms)) {
    const app = await open(t, name);
    await app.expectJoined(() => form(app).then(() => app.add(2)), 3);
  }
});

test("Sequelize's useCLS joins, and stays out of a separate transaction", async (t) => {
  const storage = new AsyncLocalStorage();
  Sequelize.useCLS({
    bind: (run) => run, run: (run) => storage.run(new Map(), run),
    get: (key) => storage.getStore()?.get(key), set: (key, value) => storage.getStore().set(key, value),
  });
  t.after(() => Reflect.deleteProperty(Sequelize, "_cls"));
  const { db, add, transaction, expect, expectJoined } = await open(t, "sequelize");
  await expectJoined(() => db.transaction(() => add(1)), 1);
  await assert.rejects(db.transaction(() => transaction(() => add(2), { separate: true }).then(fail)), RangeError);
  await expect(3);
});

for (const name of ["sequelize", "typeorm"]) {
  test(`${name}: the hook of an inner transaction waits for the commit`, async (t) => {
    const { library, db, add, expectJoined } = await open(t, name);
    const hook = t.mock.fn(() => add(1));
    await expectJoined(() => library.local(db, async (handle) => library.afterCommit(handle, hook)), 1);
    assert.equal(hook.mock.callCount(), 1);
  });
}

test("the hooks of a called service see the caller's outcome", async (t) => {
  const { gavel, library, db, add, transaction } = await open(t, "typeorm");
  const events = new EventEmitter();
  const call = await serve(t, gavel, (_, response) => db.transaction(async (manager) => {
    library.watch(manager, { push: (signal) => events.emit("signal", signal) });
    await add(1);
    response.end();
  }));
  const signalOf = async (run) => (await Promise.all([once(events, "signal"), run]))[0][0];
  assert.equal(await signalOf(assert.rejects(transaction(() => call().then(fail)), RangeError)), "rollback");
  assert.equal(await signalOf(transaction(() => call())), "commit");
});

test("a handler that starts from an event and pipes its response joins", async (t) => {
  const { gavel, add, expectJoined } = await open(t, "pg");
  const call = await serve(t, gavel, (request, response) => request.resume().on("end", async () => {
    await add(1);
    await pipeline(Readable.from(["a", "b"]), response.writeHead(201, ["x-name", "1", "x-name", "2"]));
  }));
  await expectJoined(async () => {
    const response = await call({ body: Buffer.alloc(1 << 20) });
    assert.deepEqual([response.status, response.headers.get("x-name"), await response.text()], [201, "1, 2", "ab"]);
  }, 1);
});

test("a second response does not turn an error into a commit", async (t) => {
  const { gavel, add, transaction, expect } = await open(t, "pg");
  const call = await serve(t, gavel, async (_, response) => {
    await add(1);
    for (const [statusCode, body] of /** @type {const} */ ([[422, "invalid"], [201, "ok"]])) {
      Object.assign(response, { statusCode }).setHeader("content-length", body.length).end(body);
    }
  });
  await assert.rejects(transaction(async () => assert.equal(await (await call()).text(), "invalid")), /answered 422/);
  await expect(0);
});

test("a subscriber of TypeORM can use the data source while the transaction starts", async (t) => {
  const { db, add, expectJoined } = await open(t, "typeorm");
  db.subscribers.push({ afterTransactionStart: () => add(1) });
  await expectJoined(() => add(2), 3);
});

test("a query runner of TypeORM is active until its commit succeeds", async (t) => {
  const { gavel, db, add, expectJoined } = await open(t, "typeorm");
  const deposit = async (amount) => {
    const runner = db.createQueryRunner();
    await runner.startTransaction();
    try {
      await add(amount, runner.manager).then(() => runner.commitTransaction());
    } finally {
      if (runner.isTransactionActive) await runner.rollbackTransaction();
    }
  };
  await expectJoined(() => deposit(1), 1);
  await gavel.testing.begin();
  await assert.rejects(deposit(200_000), AbortedError);
});

test("a transaction that schedules the next one does not stay in memory", async () => {
  setFlagsFromString("--expose-gc");
  const [gavel, seen] = [connect(), /** @type {WeakRef<object>[]} */ ([])];
  const isKept = await new Promise((resolve) => {
    const step = () => gavel.transaction([], async (tx) => {
      if (seen.push(new WeakRef(tx)) < 10) return void setImmediate(step);
      runInNewContext("gc")();
      resolve(seen.slice(0, 5).every((earlier) => earlier.deref()));
    }, { separate: true });
    void step();
  });
  assert.equal(isKept, false);
});

test("a response that is too long or hides its outcome rolls back", async (t) => {
  const { gavel, add, transaction, expect } = await open(t, "pg");
  for (const [type, size] of [["text/plain", 17 << 20], ["application/grpc-web", 1]]) {
    const call = await serve(t, gavel, (_, response) =>
      add(1).then(() => response.setHeader("content-type", type).end(Buffer.alloc(Number(size)))));
    await assert.rejects(transaction(() => call()), /answered 409/);
  }
  await expect(0);
});

test("a service needs its caller's global isolation", async (t) => {
  const { gavel, db, add, transaction, expect } = await open(t, "pg");
  const handler = (_, response) => add(1).then(() => response.end());
  const call = async (client) => {
    const request = await serve(t, client, handler);
    await transaction(() => request(), { globalIsolation: "read committed" });
  };
  await assert.rejects(call(gavel), AbortedError);
  await call(connect({ bank_a: db }, { globalIsolation: "read committed" }));
  await assert.rejects(gavel.lock(randomUUID(), () => call(gavel)), /token of a lock/);
  await expect(1);
});

test("the test mode needs both its call and NODE_ENV", async (t) => {
  const gavel = connect();
  const id = () => gavel.transaction(["bank_a", "bank_b"], async (tx) => tx.id);
  t.after(() => (process.env.NODE_ENV = "test"));
  process.env.NODE_ENV = "production";
  assert.throws(gavel.testing.localCommits, /NODE_ENV/);
  await assert.rejects(gavel.testing.begin, /NODE_ENV/);
  process.env.NODE_ENV = "test";
  assert.notEqual(await id(), "");
  gavel.testing.localCommits();
  assert.equal(await id(), "");
  await gavel.lock("report", () => assert.rejects(gavel.lock("report", fail), LockHeldError));
});

test("an error with the library's class matches no other outcome", async (t) => {
  const { add, transaction } = await open(t, "pg");
  await assert.rejects(transaction(() => add(200_000)), (error) =>
    [pg.DatabaseError, AbortedError, InDoubtError].map((type) => error instanceof type).join() === "true,true,false");
});
