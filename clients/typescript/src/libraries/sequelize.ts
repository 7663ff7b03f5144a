import { createWarnOnce } from "../base/errors.js";
import { checkNames } from "../base/library.js";
import type { Library } from "../base/library.js";
import { patchMethod } from "../base/patch.js";
import { shareState } from "../base/shared.js";
import { markHandled, onSettled } from "../base/time.js";
import { Loan } from "../core/borrowers.js";
import { runBlock, runDetached, runWith } from "../core/context.js";
import type { Route } from "../core/context.js";
import { createHelper, runNested } from "../core/helpers.js";
import type { Admit, Lease } from "../core/lease.js";
import type { Routing } from "../core/registry.js";
import type { Connector } from "./connector.js";
import { wrongDriver } from "./errors.js";
import { mysql2 } from "./mysql2.js";
import { pg } from "./pg.js";
import { bindCalls, findRoute, hasLeft, markLocal, recordHandle } from "./route.js";

export const library = {
  title: "Sequelize", packageName: "sequelize", minimumVersion: "6",
  names: {
    instance: ["connectionManager.getConnection", "connectionManager.releaseConnection", "Sequelize.Transaction"],
    registered: ["Sequelize._clsRun", "dialect.Query.prototype.formatError"],
    transaction: ["_afterCommitHooks", "options"],
  },
  optionalNames: {
    instance: ["connectionManager.config.pool.max"],
    endedTransaction: ["connection", "finished"],
    classWithCLS: ["_cls"],
  },
} satisfies Library;

/** An instance of Sequelize, whose transactions have the type T. */
export interface SequelizeSource<T> {
  getDialect(): string;
  transaction(options?: never): Promise<T>;
}

interface Sequelize {
  readonly Sequelize: {
    readonly Transaction: new (sequelize: Sequelize, options: object) => SequelizeTransaction;
    /** The namespace of `useCLS`. */
    readonly _cls?: { get(key: string): unknown; set(key: string, value: unknown): void };
    _clsRun(run: () => unknown): unknown;
  };
  readonly dialect: { readonly Query: new (connection: object, sequelize: Sequelize, options: object) => { formatError(error: Error): Error } };
  readonly connectionManager: {
    /** Unlike the options of the instance, it has the defaults. */
    readonly config?: { readonly pool?: { readonly max?: number } };
    getConnection(options: { type: "write" }): Promise<object>;
    releaseConnection(connection: object): void;
  };
  getDialect(): string;
  hasHook(name: string): boolean;
  runHooks(name: string, ...args: unknown[]): Promise<void>;
  query(sql: unknown, options?: Options): Promise<unknown>;
  transaction(options?: Options | Callback, run?: Callback): Promise<unknown>;
}

interface Options {
  readonly transaction?: unknown;
  readonly isolationLevel?: string;
  /** `findOrCreate` passes its condition to `transaction`, and sets `exception` for its later queries. */
  readonly where?: unknown;
  readonly exception?: boolean;
}

type Callback = (transaction: SequelizeTransaction) => unknown;

interface SequelizeTransaction {
  readonly options: { readonly isolationLevel?: string | null };
  readonly _afterCommitHooks: ((transaction: SequelizeTransaction) => unknown)[];
  connection?: object;
  finished?: string;
  commit(): Promise<void>;
  rollback(): Promise<void>;
}

// The transactions of `findOrCreate` calls with `transaction: null`.
const detachedTransactions = new WeakSet();
// The loan of each view of a connection. A savepoint's transaction has the view of its parent.
const loans = shareState("sequelize.loans", new WeakMap<object, Loan>());
const acquireHook = "afterPoolAcquire";
const warnOfNull = createWarnOnce();

export function isSequelize(source: object): source is Sequelize {
  const { Sequelize: type } = source as { Sequelize?: unknown };
  return typeof type === "function" && source instanceof type;
}

function checkSequelize(sequelize: Sequelize): Connector {
  const connector = { postgres: pg, mysql: mysql2 }[sequelize.getDialect()];
  if (!connector) throw wrongDriver("Sequelize", sequelize.getDialect(), 'dialect: "postgres", or "mysql" for MariaDB and MySQL');
  checkNames(library, "instance", sequelize);
  return connector;
}

export function routeSequelize(sequelize: Sequelize): Routing {
  const connector = checkSequelize(sequelize);
  checkNames(library, "registered", sequelize);
  const install = () => {
    patchMethod(sequelize.connectionManager, "getConnection", async (connect) => connector.watchClient(sequelize, await connect()));
    patchMethod(sequelize, "query", (query, [sql, options]) => {
      const send = async () => {
        // The transaction of `useCLS` may belong to another database, or to the code around a separate transaction.
        const implicit = sequelize.Sequelize._cls?.get("transaction") as SequelizeTransaction | null | undefined;
        const isExplicit = options?.transaction && options.transaction !== implicit;
        const route = !isExplicit && findRoute(sequelize);
        if (!route) return await query(sql, options);
        const transaction = (await route.joinAsBlock()) as SequelizeTransaction;
        const inner = implicit?.connection && loans.get(implicit.connection);
        const sendJoined = () => query(sql, { ...options, transaction });
        if (inner?.helper.resource === route.resource) return await inner.run(sendJoined);
        if (!sequelize.hasHook(acquireHook)) return await runWith({ helper: createHelper("query", route.resource) }, sendJoined);
        const loan = new Loan(route.resource);
        return await onSettled(acquireLoan(sequelize, route, loan, options).then(() => loan.run(sendJoined)), () => loan.end());
      };
      return detachedTransactions.has(options?.transaction as object) || optsOut(sequelize, options) ? runDetached(send) : send();
    });
    patchMethod(sequelize, "transaction", async (transaction, [first, second]) => {
      const [options, callback] = typeof first === "function" ? [undefined, first] : [first, second];
      const run = callback && markLocal([sequelize], callback);
      const begin = () => {
        const route = !options?.transaction && findRoute(sequelize);
        return route ? joinTransaction(sequelize, route, options, run) : transaction(options, run);
      };
      if (run || !options?.where || !optsOut(sequelize, options)) return await begin();
      const detached = await runDetached(begin);
      detachedTransactions.add(detached as object);
      return detached;
    });
  };
  return { key: sequelize, install };
}

/**
 * Reports whether a call leaves the transaction with `transaction: null`. Sequelize gives null that meaning only with
 * `useCLS`. Other programs use null as the default of a parameter, and their work must stay atomic.
 */
function optsOut(sequelize: Sequelize, options: Options | undefined): boolean {
  if (options?.transaction !== null || options.exception || !findRoute(sequelize)) return false;
  if (sequelize.Sequelize._cls) return true;
  warnOfNull("without useCLS, a query with transaction: null joins the transaction", "to leave it, use gavel.detached");
  return false;
}

/** Returns the branch's connection for a loan, after the hook that Sequelize runs for each connection from its pool. */
async function acquireLoan(sequelize: Sequelize, route: Route, loan: Loan, options: Options = {}): Promise<object> {
  const connection = bindCalls(route.client(), (call) => loan.run(call));
  if (sequelize.hasHook(acquireHook)) await sequelize.runHooks(acquireHook, connection, options);
  return connection;
}

/** The inner transaction shares the connection and the hooks of the branch's transaction. */
async function joinTransaction(sequelize: Sequelize, route: Route, options?: Options, run?: Callback): Promise<unknown> {
  const [{ Sequelize }, loan] = [sequelize, new Loan(route.resource)];
  const [outer, block] = await Promise.all([route.joinAsBlock(), route.begin(options?.isolationLevel)]);
  const inner = Object.create(outer as object) as SequelizeTransaction;
  inner.connection = await acquireLoan(sequelize, route, loan, options).catch(async (error: unknown) => {
    await block.rollBack(error);
    throw error;
  });
  loans.set(inner.connection, loan);
  loan.beginTransaction();
  inner.commit = () => onSettled(block.commit(), () => loan.end());
  inner.rollback = () => onSettled(block.rollBack(), () => loan.end());
  if (!run) return inner;
  recordHandle(inner);
  if (Sequelize._cls) patchMethod(Sequelize._cls, "get", hideLeftTransaction);
  const runInner = () => Sequelize._clsRun(() => {
    Sequelize._cls?.set("transaction", inner);
    return runNested(loan.helper, () => run(inner));
  });
  return await onSettled(runBlock(block, runInner), () => loan.end());
}

/** Keeps the transaction of `useCLS`, and its savepoints, from detached and separate work. */
function hideLeftTransaction(get: () => unknown, [key]: [string]): unknown {
  const value = get();
  if (key !== "transaction") return value;
  let root = value as { parent?: object } | undefined;
  while (root?.parent) root = root.parent;
  return hasLeft(root) ? undefined : value;
}

export function adaptSequelize(sequelize: Sequelize, admit: Admit): Promise<Lease> {
  checkSequelize(sequelize);
  const transaction = new sequelize.Sequelize.Transaction(sequelize, {});
  checkNames(library, "transaction", transaction);
  return acquireLease(sequelize, transaction, admit);
}

async function acquireLease(sequelize: Sequelize, transaction: SequelizeTransaction, admit: Admit): Promise<Lease> {
  const pool = sequelize.connectionManager;
  await admit(pool, pool.config?.pool?.max);
  const connection = await pool.getConnection({ type: "write" });
  return {
    connection,
    isolation: transaction.options.isolationLevel ?? undefined,
    open: (handle, fail) => {
      transaction.connection = handle;
      // Sequelize's own methods release the connection, and run the hooks even if the COMMIT fails.
      const refuse = (method: string) =>
        fail(new Error(`${method}() was called, but only the end of the function may commit; to roll back, throw`));
      transaction.commit = () => markHandled(Promise.reject(refuse("commit")));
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
    wrapError: (error) => new sequelize.dialect.Query(connection, sequelize, {}).formatError(error),
    hasHooks: () => transaction._afterCommitHooks.length > 0,
    hooksAfter: ({ kind }) =>
      kind === "committed" ? transaction._afterCommitHooks.map((hook) => () => hook.call(transaction, transaction)) : [],
  };
}
