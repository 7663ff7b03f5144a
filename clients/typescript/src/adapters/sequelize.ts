import type { PgClient } from "../pg.js";
import { handled } from "../time.js";
import { checkParts, wrongDriver } from "./lease.js";
import type { Lease } from "./lease.js";

/** An instance of Sequelize, whose transactions have the type T. */
export interface SequelizeSource<T> {
  getDialect(): string;
  transaction(options?: never): Promise<T>;
}

interface Sequelize {
  readonly Sequelize: { readonly Transaction: new (sequelize: Sequelize, options: object) => SequelizeTransaction };
  readonly connectionManager: {
    getConnection(options: { type: "write" }): Promise<PgClient>;
    releaseConnection(connection: PgClient): void;
  };
  getDialect(): string;
}

interface SequelizeTransaction {
  readonly options: { readonly isolationLevel?: string | null };
  readonly _afterCommitHooks: ((transaction: SequelizeTransaction) => unknown)[];
  connection?: PgClient;
  finished?: string;
  commit(): Promise<void>;
  rollback(): Promise<void>;
}

export function isSequelize(source: object): source is Sequelize {
  const { Sequelize: type } = source as { Sequelize?: unknown };
  return typeof type === "function" && source instanceof type;
}

export function adaptSequelize(sequelize: Sequelize): Promise<Lease> {
  if (sequelize.getDialect() !== "postgres") throw wrongDriver("Sequelize", sequelize.getDialect(), 'dialect: "postgres"');
  checkParts("Sequelize", sequelize, "connectionManager");
  checkParts("Sequelize", sequelize.Sequelize, "Transaction");
  const transaction = new sequelize.Sequelize.Transaction(sequelize, {});
  checkParts("Sequelize", transaction, "_afterCommitHooks", "options");
  return acquire(sequelize, transaction);
}

async function acquire({ connectionManager: pool }: Sequelize, transaction: SequelizeTransaction): Promise<Lease> {
  const connection = await pool.getConnection({ type: "write" });
  return {
    connection,
    isolation: transaction.options.isolationLevel ?? undefined,
    open: (handle, fail) => {
      transaction.connection = handle;
      // Sequelize's own methods release the connection, and run the hooks even if the COMMIT fails.
      const refuse = (method: string) =>
        fail(new Error(`${method}() was called, but only the end of the function may commit; to roll back, throw`));
      transaction.commit = () => handled(Promise.reject(refuse("commit")));
      transaction.rollback = () => {
        refuse("rollback");
        return Promise.resolve();
      };
      return transaction;
    },
    release: ({ kind }) => {
      // After a rollback, the branch refuses statements, and its error says why.
      if (kind === "committed") transaction.finished = "commit";
      pool.releaseConnection(connection);
    },
    hooksAfter: ({ kind }) =>
      kind === "committed" ? transaction._afterCommitHooks.map((hook) => () => hook.call(transaction, transaction)) : [],
  };
}
