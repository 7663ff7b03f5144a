import { alreadyBegun, checkParts, wrongDriver } from "../core/lease.js";
import type { Admit, Lease } from "../core/lease.js";
import type { PgClient } from "../postgres/pg.js";
import { borrowClient } from "./pg.js";
import { findRoute, markLocal, watchClient } from "./route.js";
import type { Routing } from "./route.js";

/** An instance of Knex, whose transactions have the type T. */
export interface KnexSource<T> {
  transactionProvider(): () => Promise<T>;
}

interface Knex {
  readonly isTransaction?: boolean;
  readonly client: {
    readonly driverName?: string;
    readonly pool?: { readonly max?: number };
    transaction: (this: Knex["client"], run: () => unknown, ...rest: unknown[]) => unknown;
    acquireConnection: (this: Knex["client"]) => Promise<PgClient>;
    releaseConnection(connection: PgClient): Promise<void>;
  };
  transaction(config: { connection: object }): Promise<KnexTransaction>;
}

interface KnexTransaction {
  isCompleted(): boolean;
  commit(): Promise<unknown>;
  rollback(error: unknown): Promise<unknown>;
}

export function isKnex(source: object): source is Knex {
  return typeof source === "function" && "queryBuilder" in source && "client" in source;
}

function checkKnex(knex: Knex): void {
  if (knex.isTransaction) throw alreadyBegun("Knex", "the instance of Knex");
  if (knex.client.driverName !== "pg") throw wrongDriver("Knex", knex.client.driverName, 'client: "pg"');
  checkParts("Knex", knex, "transactionProvider");
}

/** `withUserParams` copies the client, so the class is patched for all clients with the same pool. */
export function routeKnex(knex: Knex): Routing {
  checkKnex(knex);
  const { client } = knex;
  const install = () => {
    const prototype = Object.getPrototypeOf(client) as Knex["client"];
    const { acquireConnection, transaction } = prototype;
    const isRegistered = ({ pool }: Knex["client"]) => pool !== undefined && pool === client.pool;
    prototype.acquireConnection = function () {
      if (!isRegistered(this)) return acquireConnection.call(this);
      const route = findRoute(client);
      return route ? borrowClient(route) : acquireConnection.call(this).then((connection) => watchClient(client, connection));
    };
    prototype.transaction = function (run, ...rest) {
      return transaction.call(this, isRegistered(this) ? markLocal(run) : run, ...rest);
    };
  };
  return { key: client, install };
}

export function adaptKnex(knex: Knex, admit: Admit): Promise<Lease> {
  checkKnex(knex);
  return acquire(knex, admit);
}

async function acquire(knex: Knex, admit: Admit): Promise<Lease> {
  const { pool } = knex.client;
  if (pool) await admit(pool, pool.max);
  const connection = await knex.client.acquireConnection();
  let trx: KnexTransaction | undefined;
  // The BEGIN and the last COMMIT or ROLLBACK of Knex are not sent.
  let isSending = false;
  return {
    connection,
    open: async (handle) => {
      const send = handle.query.bind(handle) as (...args: unknown[]) => unknown;
      const query = (config: unknown, done: (error: null, result: object) => void) => {
        if (isSending) return send(config, done);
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
