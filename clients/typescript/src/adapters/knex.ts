import type { PgClient } from "../pg.js";
import { alreadyBegun, wrongDriver } from "./lease.js";
import type { Lease } from "./lease.js";

/** An instance of Knex, whose transactions have the type T. */
export interface KnexSource<T> {
  transactionProvider(): () => Promise<T>;
}

interface Knex {
  readonly isTransaction?: boolean;
  readonly client: {
    readonly driverName?: string;
    acquireConnection(): Promise<PgClient>;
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
  return typeof source === "function" && "transactionProvider" in source && "client" in source;
}

export function adaptKnex(knex: Knex): Promise<Lease> {
  if (knex.isTransaction) throw alreadyBegun("Knex", "the instance of Knex");
  if (knex.client.driverName !== "pg") throw wrongDriver("Knex", knex.client.driverName, 'client: "pg"');
  return acquire(knex);
}

async function acquire(knex: Knex): Promise<Lease> {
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
