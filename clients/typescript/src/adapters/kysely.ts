import type { PgClient } from "../pg.js";
import { alreadyBegun, checkParts, isInstance, wrongDriver } from "./lease.js";
import type { Lease } from "./lease.js";

/** An instance of Kysely, whose controlled transactions have the type T. */
export interface KyselySource<T> {
  startTransaction(): { execute(): Promise<T> };
}

interface Kysely extends KyselySource<ControlledTransaction> {
  readonly isTransaction: boolean;
  getExecutor(): {
    readonly adapter: object;
    provideConnection<T>(use: (connection: { executeQuery(query: object): Promise<T> }) => Promise<T>): Promise<T>;
  };
}

interface ControlledTransaction extends Kysely {
  readonly isCommitted: boolean;
  readonly isRolledBack: boolean;
  commit(): { execute(): Promise<void> };
  rollback(): { execute(): Promise<void> };
}

export function isKysely(source: object): source is Kysely {
  return "isTransaction" in source && "selectFrom" in source;
}

export function adaptKysely(db: Kysely): Promise<Lease> {
  if (db.isTransaction) throw alreadyBegun("Kysely", "the instance of Kysely");
  checkParts("Kysely", db, "startTransaction", "getExecutor");
  const { adapter } = db.getExecutor();
  if (isInstance(adapter, "MysqlAdapter")) throw wrongDriver("Kysely", "MysqlDialect", "PostgresDialect");
  return begin(db);
}

async function begin(db: Kysely): Promise<Lease> {
  const trx = await db.startTransaction().execute();
  const isEnded = () => trx.isCommitted || trx.isRolledBack;
  const query = (sql: string) =>
    // This goes past the plugins, which expect a syntax tree.
    trx.getExecutor().provideConnection((connection) => connection.executeQuery({ sql, parameters: [] }));
  return {
    connection: { query } as PgClient,
    isBegun: true,
    open: () => trx,
    release: async ({ kind }, isBroken) => {
      if (isEnded()) return;
      // Only a rollback releases the connection if its statement fails.
      await (kind === "committed" && !isBroken ? trx.commit() : trx.rollback()).execute();
    },
  };
}
