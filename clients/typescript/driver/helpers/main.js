// Runs the generated programs of helpers, with and without gavel. integration/clients/helpers_test.go compares the results.
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

import { connect } from "@gavel-tx/client";

import { acquireKey, beginKey, libraries } from "./libraries.js";

class ApplicationError extends Error {}

// The pools and the client for each set of settings.
const applications = new Map();

async function openApplication({ library: name, control, coordinators, databases }) {
  const library = libraries[name];
  const pools = Object.fromEntries(await Promise.all(Object.entries(databases).map(async ([bank, url]) => [bank, await library.open(url)])));
  const sources = Object.fromEntries(Object.entries(pools).map(([bank, pool]) => [bank, library.findSource?.(pool) ?? pool]));
  return { library, pools, gavel: control ? undefined : connect(sources, { url: coordinators }) };
}

function describeError(error) {
  if (error instanceof ApplicationError) return { kind: "application" };
  const messages = [];
  for (let cause = error; cause; cause = cause.cause) messages.push(String(cause));
  return { kind: "other", message: messages.join(": ") };
}

/** One run of a program. `open` has the innermost helper or connection at each database. */
class Program {
  outcomes = {};
  #savepoints = 0;

  constructor({ library, pools, gavel }) {
    this.library = library;
    this.pools = pools;
    this.gavel = gavel;
  }

  async run({ steps }, open) {
    for (const step of steps ?? []) await this[step.do](step, open);
  }

  transaction(step, open) {
    const work = () => this.run(step, open);
    return this.gavel ? this.gavel.transaction(Object.keys(this.pools), work, { timeout: step.timeout_ms }) : work();
  }

  helper(step, open) {
    const [work, outer] = [this.#bindSteps(step, open, false), open[step.at]];
    return beginKey.run(step.key, () => (outer?.isConnection ? this.library.helperOn(outer.handle, work) : this.library.helper(this.pools[step.at], work)));
  }

  connection(step, open) {
    return acquireKey.run(step.key, () => this.library.connection(this.pools[step.at], this.#bindSteps(step, open, true)));
  }

  savepoint(step, open) {
    return this.library.savepoint(open[step.at].handle, this.#bindSteps(step, open, false), `s${++this.#savepoints}`);
  }

  async sql({ at, name, text }, open) {
    const handle = open[at]?.handle ?? this.library.direct?.(this.pools[at]) ?? this.pools[at];
    const filled = text.replace(/\{([^{}]+)\}/g, (whole, key) => (key in this.outcomes ? this.outcomes[key].message : whole));
    if (name) this.outcomes[name] = { kind: "ok", message: (await this.library.read(handle, filled))[0].v };
    else await this.library.sql(handle, filled);
  }

  async parallel({ steps }, open) {
    const errors = [];
    await Promise.all(steps.map((step) => this.run({ steps: [step] }, open).catch((error) => errors.push(error))));
    if (errors.length > 0) throw errors[0];
  }

  pause({ amount }) {
    return sleep(amount);
  }

  fail() {
    throw new ApplicationError("the application failed");
  }

  async try(step, open) {
    this.outcomes[step.name] = await this.run(step, open).then(() => ({ kind: "ok" }), describeError);
  }

  /** Returns the callback for a step's handle. Nested helpers do not see the step's key. */
  #bindSteps(step, open, isConnection) {
    return (handle) => beginKey.run(undefined, () => acquireKey.run(undefined, () => this.run(step, { ...open, [step.at]: { handle, isConnection } })));
  }
}

const server = createServer(async (request, response) => {
  try {
    const { steps, ...settings } = Object(await json(request));
    const key = JSON.stringify(settings);
    if (!applications.has(key)) applications.set(key, await openApplication(settings));
    const program = new Program(applications.get(key));
    await program.run({ steps }, {});
    response.end(JSON.stringify(program.outcomes));
  } catch (error) {
    response.writeHead(500).end(error.stack);
  }
});
server.keepAliveTimeout = 0;
server.listen(0, "127.0.0.1", () => {
  console.log(`listening http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}`);
});
