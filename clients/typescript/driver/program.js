import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer, get } from "node:http";
import { json } from "node:stream/consumers";
import { setImmediate } from "node:timers/promises";

import * as gavel from "@gavel-tx/client";

class ApplicationError extends Error {}

/** @type {[new (...args: never[]) => Error, string][]} */
const kinds = [
  [ApplicationError, "application"], [gavel.LockHeldError, "lock_held"], [gavel.LockLostError, "lock_lost"],
  [gavel.RefusedError, "refused"], [gavel.AbortedError, "aborted"], [gavel.InDoubtError, "in_doubt"],
  [gavel.HeuristicError, "heuristic"], [gavel.CommittedError, "committed"],
];

function outcomeOf(error) {
  const kind = kinds.find(([type]) => error instanceof type)?.[1] ?? "other";
  return { kind, sqlstate: gavel.sqlstate(error), retryable: gavel.retryable(error), message: String(error), wait_sql: error?.waitSql };
}

const kept = new Map();

/** Returns what was made for the same key before. */
function keep(key, make) {
  const text = JSON.stringify(key);
  if (!kept.has(text)) kept.set(text, make());
  return kept.get(text);
}

/**
 * One request. Each kind of step is a method, which gets the step and the block: `tx`, and the library's object for each
 * resource.
 */
export class Program {
  outcomes = {};
  /** @type {Promise<void>[]} */
  spawned = [];
  response = { status: 200, amount: 0 };
  /** @type {string[] | undefined} */
  signals;
  client = /** @type {gavel.Gavel} */ ({});

  static async run(request) {
    const { library } = await import(`./libraries/${request.library.replace("pg-traced", "pg-client")}.js`);
    const program = new Program(request, library);
    const sources = request.registered && { bank_a: await program.findSource("bank_a"), bank_b: await program.findSource("bank_b") };
    try {
      program.connect(sources);
    } catch (error) {
      return { client: outcomeOf(error) };
    }
    if (request.test_mode) program.client.testing.localCommits();
    await program.steps(request, {});
    await Promise.all(program.spawned);
    return program.outcomes;
  }

  constructor(request, library) {
    const { library: name, databases } = request;
    this.library = library;
    this.settings = request;
    this.open = (resource) => keep([name, databases[resource]], () => library.open(databases[resource]));
  }

  connect(sources) {
    const { library: name, coordinators: url, patience_ms: patience, connect_timeout_ms: connectTimeout, databases } = this.settings;
    const { global_isolation: globalIsolation, plain_commit: plainCommit, tls, token, token_file: file } = this.settings;
    const tokenProvider = file && (() => readFile(file, "utf8"));
    const options = { url, patience, connectTimeout, globalIsolation, tls, token, tokenProvider, ...(plainCommit ? {} : { plainCommit: false }) };
    this.key = [options, file, sources && [name, databases, this.settings.test_mode]];
    this.client = keep(this.key, () => gavel.connect(sources, options));
  }

  async findSource(resource) {
    const opened = await this.open(resource);
    return this.library.findSource?.(opened) ?? opened;
  }

  async steps({ steps = [] }, block) {
    for (const step of /** @type {{do: string}[]} */ (steps)) await this[step.do](step, block);
  }

  /** Runs a function with what joins at a resource: the pool or its like, or a client that is free. */
  async borrow(resource, use) {
    const opened = await this.open(resource);
    return this.library.borrow ? this.library.borrow(opened, use) : use(opened);
  }

  transaction(step) {
    const { variant, timeout_ms: timeout, retries, isolation, global_isolation: globalIsolation } = step;
    const { resources = ["bank_a", "bank_b"] } = step;
    const options = { timeout, retries, isolation, globalIsolation, idempotencyKey: step.key, separate: variant === "separate" };
    const run = (work) => this.client.transaction(resources, work, options);
    if (this.settings.registered) return this.inContext(step, run);
    const join = (a, b) => run(async (tx) => {
      const block = { tx, sources: { bank_a: a, bank_b: b } };
      for (const at of resources) await this.join({ at }, block);
      await this.steps(step, block);
    });
    return this.borrow("bank_a", (a) => this.borrow("bank_b", (b) => {
      if (variant === "statements") return run((tx) => this.byStatements(step, tx, { bank_a: a, bank_b: b }));
      return variant ? this.library.refusals[variant](a, (wrong, second = b) => join(wrong, second)) : join(a, b);
    }));
  }

  async inContext(step, run) {
    const sources = [await this.open("bank_a"), await this.open("bank_b")];
    const removers = step.variant === "listener" ? sources.map(this.library.setTenantAtBegin) : [];
    try {
      await run(async (tx) => {
        if (this.signals) this.library.watch(await tx.join("bank_a"), this.signals);
        await this.steps(step, { tx });
      });
    } finally {
      for (const remove of removers) remove();
    }
  }

  async join({ at }, block) {
    block[at] = await block.tx.join(at, block.sources?.[at]);
    assert.ok(block[at] === (await block.tx.join(at, block.sources?.[at] ?? (await this.findSource(at)))));
    // The library cannot use a connection of its pool.
    if ((await this.findSource(at)) !== (await this.open(at))) block[at] = undefined;
  }

  /** Calls a function with the block's handle, or else with the registered object, which finds the transaction itself. */
  use(at, block, run) {
    return block[at] ? run(block[at]) : this.borrow(at, (source) => run(this.library.direct?.(source) ?? source));
  }

  unjoined(step) {
    return this.sql(step, {});
  }

  async watch(step, block) {
    this.signals = [];
    await this.steps(step, block);
    await setImmediate();
    this.outcomes.signals = { kind: "ok", message: this.signals.join(" ") };
  }

  async fixture(step) {
    if (this.settings.test_mode) {
      await this.client.testing.begin();
      return this.steps(step, {}).finally(this.client.testing.rollback);
    }
    const [a, b, end] = [await this.open("bank_a"), await this.open("bank_b"), new Error("the end of the fixture")];
    await assert.rejects(this.library.local(a, (bank_a) => this.library.local(b, async (bank_b) => {
      await this.steps(step, { bank_a, bank_b });
      throw end;
    })), end);
  }

  async request({ url, payload }) {
    const response = await this.client.wrapFetch(fetch)(url, { method: "POST", body: payload });
    const body = await response.text();
    if (response.status >= 400) throw new Error(`${response.status}: ${body}`);
  }

  async serve() {
    const handle = async (request, response) => {
      const program = new Program(this.settings, this.library);
      program.client = this.client;
      await program.steps(/** @type {object} */ (await json(request)), {});
      response.writeHead(program.response.status).end(Buffer.alloc(program.response.amount));
    };
    const start = async () => {
      const middleware = this.client.middleware();
      const server = createServer((request, response) => middleware(request, response, () => handle(request, response)));
      server.keepAliveTimeout = 0;
      await once(server.listen(0, "127.0.0.1"), "listening");
      return `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}`;
    };
    this.outcomes.url = { kind: "ok", message: await keep(["server", this.key], start) };
  }

  respond({ status, amount = 0 }) {
    this.response = { status, amount };
  }

  execute({ key, group, steps, timeout_ms: timeout }) {
    const statements = steps.map(({ at, text, floats }) => ({ resource: at, sql: text, args: floats?.map(Number) }));
    return this.client.execute(statements, { key, group, timeout });
  }

  autocommit({ at, text }) {
    return this.borrow(at, (source) => this.library.sql(source, text));
  }

  async byStatements(step, tx, clients) {
    const each = async (statements) => {
      for (const [resource, client] of Object.entries(clients)) {
        // The extended protocol takes one statement at a time.
        for (const text of await statements(resource)) await client.query({ text, queryMode: "extended" });
      }
    };
    try {
      await each(async (resource) => ["BEGIN", ...(await tx.beginStatements(resource))]);
      await this.steps(step, { tx, ...clients });
      await each((resource) => tx.prepareStatements(resource));
    } catch (error) {
      await each(() => ["ROLLBACK"]);
      throw error;
    }
  }

  local(step) {
    return this.borrow(step.at, (source) => this.library.local(source, (db) => this.steps(step, { [step.at]: db })));
  }

  locked(step, block) {
    return this.client.lock(step.name, ({ token }) => {
      this.outcomes.token = { kind: "ok", message: String(token) };
      return this.steps(step, block);
    }, { ttl: step.ttl_ms, wait: step.wait_ms });
  }

  async try(step, block) {
    try {
      await this.steps(step, block);
      this.outcomes[step.name] = { kind: "ok" };
    } catch (error) {
      this.outcomes[step.name] = { ...outcomeOf(error), native: this.library.classify?.(error) };
    }
  }

  add({ at, account, amount }, block) {
    return this.use(at, block, (db) => this.library.add(db, account, amount));
  }

  sql({ at, text }, block) {
    return this.use(at, block, (db) => this.library.sql(db, text));
  }

  fail() {
    throw new ApplicationError("the application failed");
  }

  call({ url }) {
    return new Promise((resolve, reject) => get(url, (answer) => answer.resume().on("end", resolve)).on("error", reject));
  }

  commit({ at }, block) {
    return block[at] && this.library.commit ? this.library.commit(block[at]) : this.sql({ at, text: "COMMIT" }, block);
  }

  rollback({ at }, block) {
    return this.library.rollback ? this.library.rollback(block[at]) : this.library.sql(block[at], "ROLLBACK");
  }

  nested(step, block) {
    return this.library.nested(block[step.at], (db) => this.steps(step, { ...block, [step.at]: db }));
  }

  spawn(step, block) {
    const task = this.steps(step, block);
    task.catch(() => undefined); // The end of the program reports it.
    this.spawned.push(task);
  }

  before_commit(step, block) {
    this.library.beforeCommit(block[step.at], () => this.steps(step, block));
  }

  after_commit(step, block) {
    this.library.afterCommit(block[step.at], () => this.steps(step, block));
  }

  publish({ at, topic, key, payload, headers }, { tx }) {
    return tx.publish(at, { topic, key, payload, headers });
  }
}
