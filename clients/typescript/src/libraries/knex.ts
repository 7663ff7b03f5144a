import type { EventEmitter } from "node:events";

import { checkNames } from "../base/library.js";
import type { Library } from "../base/library.js";
import { patchMethod } from "../base/patch.js";
import { shareState } from "../base/shared.js";
import { runAsQuery, runOpening } from "../core/helpers.js";
import type { Admit, Lease } from "../core/lease.js";
import type { Routing } from "../core/registry.js";
import type { Connector } from "./connector.js";
import { alreadyBegun, wrongDriver } from "./errors.js";
import { watchExecutionPromise } from "./knex-hooks.js";
import type { InnerTransaction } from "./knex-hooks.js";
import { mysql2 } from "./mysql2.js";
import { pg } from "./pg.js";
import type { PoolEvents } from "./pool-events.js";
import { findRoute, markLocal } from "./route.js";

export const library = {
  title: "Knex", packageName: "knex", minimumVersion: "3",
  names: {
    instance: ["transactionProvider", "client.driverName", "client.acquireConnection", "client.releaseConnection"],
    registered: ["client.transaction", "client.initializePool", "client.config", "client.runner"],
    pooled: ["client.pool"],
  },
  optionalNames: {
    instance: ["client.pool.max", "client.pool.emitter"],
  },
} satisfies Library;

/** An instance of Knex, whose transactions have the type T. */
export interface KnexSource<T> {
  transactionProvider(): () => Promise<T>;
}

interface Knex {
  readonly isTransaction?: boolean;
  readonly client: {
    readonly driverName?: string;
    readonly config: { readonly connection?: unknown; readonly pool?: { readonly max?: number } };
    readonly pool?: { readonly max?: number; readonly emitter?: EventEmitter };
    runner(): { readonly connection?: object; ensureConnection(...args: unknown[]): unknown };
    transaction: (this: Knex["client"], run: (trx: InnerTransaction) => unknown, config?: { connection?: object }) => unknown;
    acquireConnection: (this: Knex["client"]) => Promise<object>;
    initializePool(): unknown;
    releaseConnection(connection: object): Promise<void>;
  };
  transaction(config: { connection: object }): Promise<KnexTransaction>;
}

interface KnexTransaction {
  isCompleted(): boolean;
  commit(): Promise<unknown>;
  rollback(error: unknown): Promise<unknown>;
}

const registeredClients = shareState("knex.registeredClients", new WeakSet());
// The connections that `borrowClient` has returned. The pool of Knex does not know them.
const borrowed = shareState("knex.borrowedConnections", new WeakSet());
const clientsByPool = shareState("knex.clientsByPool", new WeakMap<object, Set<Knex["client"]>>());

export function isKnex(source: object): source is Knex {
  return typeof source === "function" && "queryBuilder" in source && "client" in source;
}

function checkKnex(knex: Knex): Connector {
  if (knex.isTransaction) throw alreadyBegun("Knex", "the instance of Knex");
  checkNames(library, "instance", knex);
  return findConnector(knex.client);
}

function findConnector({ driverName }: Knex["client"]): Connector {
  if (driverName === "pg") return pg;
  if (driverName === "mysql2") return mysql2;
  throw wrongDriver("Knex", driverName, 'client: "pg" or "mysql2"');
}

/** `withUserParams` copies the client, so the class is patched for all clients with the same pool. */
export function routeKnex(knex: Knex): Routing {
  checkKnex(knex);
  checkNames(library, "registered", knex);
  const { client } = knex;
  // An instance without connection settings gets its pool later.
  if (client.config.connection && client.config.pool?.max !== 0) checkNames(library, "pooled", knex);
  const install = () => {
    registeredClients.add(client);
    recordPool(client);
    patchClientClass(Object.getPrototypeOf(client) as Knex["client"]);
  };
  return { key: client, install };
}

/** The class outlives its instances, so its patches must not refer to any instance. */
function patchClientClass(prototype: Knex["client"]): void {
  patchMethod(prototype, "acquireConnection", (acquireConnection, _, client) => {
    const keys = listRegistered(client);
    const route = keys.map(findRoute).find(Boolean);
    if (route) return findConnector(client).borrowClient(route, findEvents(client)).then((connection) => (borrowed.add(connection), connection));
    const [key] = keys;
    return key ? acquireConnection().then((connection) => findConnector(client).watchClient(key, connection)) : acquireConnection();
  });
  patchMethod(prototype, "runner", (create, _, client) => {
    const runner = create();
    if (listRegistered(client).length === 0) return runner;
    const ensureConnection = runner.ensureConnection.bind(runner);
    // A statement before the runner has its connection comes from a listener or wrapper.
    runner.ensureConnection = (...args) => runAsQuery(() => ensureConnection(...args), () => runner.connection !== undefined);
    return runner;
  });
  patchMethod(prototype, "releaseConnection", (releaseConnection, [connection]) => {
    if (borrowed.delete(connection)) (connection as { release?(): void }).release?.();
    return releaseConnection();
  });
  patchMethod(prototype, "transaction", (transaction, [run, config], client) => {
    const keys = listRegistered(client);
    if (keys.length === 0) return transaction();
    // A transaction on a given connection, such as a branch's own transaction, is no inner transaction.
    const route = config?.connection ? undefined : keys.map(findRoute).find(Boolean);
    return runOpening(() => transaction(markLocal(keys, (trx: InnerTransaction) => {
      if (route) watchExecutionPromise(trx, route);
      return run(trx);
    })));
  });
  patchMethod(prototype, "initializePool", (initializePool, _, client) => {
    const result = initializePool();
    recordPool(client);
    return result;
  });
}

/** Returns the events of Knex's pool, tarn. A loan has no request, so its event has the id 0. */
function findEvents({ pool }: Knex["client"]): PoolEvents | undefined {
  const emitter = pool?.emitter;
  return emitter && {
    hasListeners: () => ["acquireSuccess", "release"].some((event) => emitter.listenerCount(event)),
    emitAcquire: (connection) => emitter.emit("acquireSuccess", 0, connection),
    emitRelease: (connection) => emitter.emit("release", connection),
  };
}

function recordPool(client: Knex["client"]): void {
  const { pool } = client;
  if (pool && registeredClients.has(client)) clientsByPool.set(pool, (clientsByPool.get(pool) ?? new Set()).add(client));
}

/** Returns the registered clients that have the same pool as a client. */
function listRegistered(client: Knex["client"]): object[] {
  recordPool(client); // The program may have assigned another pool.
  return [...((client.pool && clientsByPool.get(client.pool)) ?? [])].filter(({ pool }) => pool === client.pool);
}

export function adaptKnex(knex: Knex, admit: Admit): Promise<Lease> {
  checkKnex(knex);
  return acquireLease(knex, admit);
}

async function acquireLease(knex: Knex, admit: Admit): Promise<Lease> {
  const { pool } = knex.client;
  if (pool) await admit(pool, pool.max);
  const connection = await knex.client.acquireConnection();
  let trx: KnexTransaction | undefined;
  // The BEGIN and the last COMMIT or ROLLBACK of Knex are not sent.
  let isSending = false;
  return {
    connection,
    open: async (handle) => {
      const send = (handle as { query: (...args: unknown[]) => unknown }).query.bind(handle);
      const query = (...args: unknown[]) => {
        if (isSending) return send(...args);
        const done = args.find((argument) => typeof argument === "function") as (error: null, result: object) => void;
        done(null, { rows: [] });
        return undefined;
      };
      trx = await knex.transaction({ connection: Object.create(handle, { query: { value: query } }) as object });
      isSending = true;
      return trx;
    },
    release: () => knex.client.releaseConnection(connection),
    hasHooks: () => true,
    // This settles `executionPromise`, which programs use as a hook.
    hooksAfter: (outcome) => [() => {
      if (!trx || trx.isCompleted()) return undefined;
      isSending = false;
      const ended = outcome.kind === "committed" ? trx.commit() : trx.rollback(outcome.error ?? new Error("rolled back"));
      isSending = true;
      return ended;
    }],
  };
}
