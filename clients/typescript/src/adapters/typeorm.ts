import { AsyncLocalStorage } from "node:async_hooks";

import type { PgClient } from "../pg.js";
import { checkParts, wrongDriver } from "./lease.js";
import type { Lease } from "./lease.js";

/** A DataSource of TypeORM, whose entity managers have the type T. */
export interface TypeOrmSource<T> {
  createQueryRunner(): { manager: T };
}

interface DataSource {
  readonly options: { readonly type: string; readonly isolationLevel?: string };
  createQueryRunner(): QueryRunner;
}

interface QueryRunner {
  readonly manager: unknown;
  readonly broadcaster: { broadcast(event: string): Promise<void> };
  isTransactionActive: boolean;
  transactionDepth: number;
  connect(): Promise<PgClient>;
  release(): Promise<void>;
}

// Subscribers may use the runner after the transaction, and the transaction's function may not.
const afterwards = new AsyncLocalStorage<{ runner: QueryRunner; spare: QueryRunner }>();

export function isDataSource(source: object): source is DataSource {
  return (source as Record<string, unknown>)["@instanceof"] === Symbol.for("DataSource");
}

export function adaptTypeOrm(source: DataSource): Promise<Lease> {
  if (source.options.type !== "postgres") throw wrongDriver("TypeORM", source.options.type, 'type: "postgres"');
  const runner = source.createQueryRunner();
  checkParts("TypeORM", runner, "broadcaster", "transactionDepth", "isTransactionActive");
  return acquire(source, runner);
}

/** The program's runner gets the handle. A second runner holds the connection, so the program cannot release it. */
async function acquire(source: DataSource, runner: QueryRunner): Promise<Lease> {
  const holder = source.createQueryRunner();
  const broadcast = (event: string) => runner.broadcaster.broadcast(event);
  const broadcastAfterwards = (event: string) => async () => {
    const spare = source.createQueryRunner();
    runner.isTransactionActive = false;
    runner.transactionDepth = 0;
    try {
      await afterwards.run({ runner, spare }, broadcast, event);
    } finally {
      await spare.release();
    }
  };
  return {
    connection: await holder.connect(),
    isolation: source.options.isolationLevel,
    open: async (handle) => {
      runner.connect = async () => {
        const hook = afterwards.getStore();
        return hook?.runner === runner ? hook.spare.connect() : handle;
      };
      runner.isTransactionActive = true;
      await broadcast("BeforeTransactionStart");
      runner.transactionDepth = 1;
      await broadcast("AfterTransactionStart");
      return runner.manager;
    },
    beforeCommit: () => broadcast("BeforeTransactionCommit"),
    release: () => holder.release(),
    hooksAfter: ({ kind }) => {
      const events = {
        committed: ["AfterTransactionCommit"],
        "rolled back": runner.isTransactionActive ? ["BeforeTransactionRollback", "AfterTransactionRollback"] : [],
        unknown: [],
      };
      return [...events[kind].map(broadcastAfterwards), () => runner.release()];
    },
  };
}
