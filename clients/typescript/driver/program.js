import { readFile } from "node:fs/promises";
import { get } from "node:http";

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
  return { kind, sqlstate: gavel.sqlstate(error), retryable: gavel.retryable(error), message: String(error) };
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

  static async run(request) {
    const { library } = await import(`./libraries/${request.library.replace("pg-traced", "pg-client")}.js`);
    let program;
    try {
      program = new Program(request, library);
    } catch (error) {
      return { client: outcomeOf(error) };
    }
    await program.steps(request, {});
    await Promise.all(program.spawned);
    return program.outcomes;
  }

  constructor(request, library) {
    const { library: name, coordinators: url, patience_ms: patience, connect_timeout_ms: connectTimeout, databases } = request;
    const { global_isolation: globalIsolation, plain_commit: plainCommit, tls, token, token_file: file } = request;
    const tokenProvider = file && (() => readFile(file, "utf8"));
    const options = { url, patience, connectTimeout, globalIsolation, plainCommit, tls, token, tokenProvider };
    this.library = library;
    /** @type {gavel.Gavel} */
    this.client = keep([options, file], () => new gavel.Gavel(options));
    this.open = (resource) => keep([name, databases[resource]], () => library.open(databases[resource]));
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
    const run = (work) => this.client.transaction(resources, work, { timeout, retries, isolation, globalIsolation });
    const join = (a, b) => run(async (tx) => {
      const block = { tx, sources: { bank_a: a, bank_b: b } };
      for (const at of resources) await this.join({ at }, block);
      await this.steps(step, block);
    });
    return this.borrow("bank_a", (a) => this.borrow("bank_b", (b) => {
      if (variant === "statements") return run((tx) => this.byStatements(step, tx, { bank_a: a, bank_b: b }));
      if (variant === "set-before") return a.query("BEGIN; SET LOCAL lock_timeout = '77s'").then(() => join(a, b));
      if (variant === "level-before") return a.query("BEGIN ISOLATION LEVEL REPEATABLE READ").then(() => join(a, b));
      return variant ? this.library.refusals[variant](a, (wrong, second = b) => join(wrong, second)) : join(a, b);
    }));
  }

  async join({ at }, block) {
    block[at] = await block.tx.join(at, block.sources[at]);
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
      this.outcomes[step.name] = outcomeOf(error);
    }
  }

  add({ at, account, amount }, block) {
    return this.library.add(block[at], account, amount);
  }

  sql({ at, text }, block) {
    return this.library.sql(block[at], text);
  }

  fail() {
    throw new ApplicationError("the application failed");
  }

  call({ url }) {
    return new Promise((resolve, reject) => get(url, (answer) => answer.resume().on("end", resolve)).on("error", reject));
  }

  commit({ at }, block) {
    return this.library.commit ? this.library.commit(block[at]) : this.library.sql(block[at], "COMMIT");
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
