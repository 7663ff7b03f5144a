import { currentContext, newBlockId, runInBlock } from "../core/context.js";
import type { Route } from "../core/context.js";
import { alreadyBegun, checkParts, isInstance, wrongDriver } from "../core/lease.js";
import type { Admit, Lease } from "../core/lease.js";
import type { PgClient } from "../postgres/pg.js";
import { admitAtPool } from "./hidden-pool.js";
import { BlockInterceptor, findRoute, markLocal } from "./route.js";
import type { Routing } from "./route.js";

/** An instance of Kysely, whose controlled transactions have the type T. */
export interface KyselySource<T> {
  startTransaction(): { execute(): Promise<T> };
}

interface Kysely extends KyselySource<ControlledTransaction> {
  readonly isTransaction: boolean;
  getExecutor(): Executor;
}

interface Connection {
  executeQuery(query: { sql: string; parameters: unknown[] }): Promise<unknown>;
  streamQuery(...args: unknown[]): unknown;
}

// The methods that derive one executor from another.
const derivations = ["withConnectionProvider", "withPlugin", "withPlugins", "withPluginAtFront", "withoutPlugins"] as const;

interface Executor extends Record<(typeof derivations)[number], (this: Executor, argument?: unknown) => Executor> {
  readonly adapter: object;
  provideConnection: (this: Executor, use: (connection: Connection) => Promise<unknown>) => Promise<unknown>;
  executeQuery(query: object): Promise<unknown>;
  stream(...args: unknown[]): unknown;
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

function checkKysely(db: Kysely): void {
  if (db.isTransaction) throw alreadyBegun("Kysely", "the instance of Kysely");
  checkParts("Kysely", db, "startTransaction", "getExecutor");
  const { adapter } = db.getExecutor();
  if (isInstance(adapter, "MysqlAdapter")) throw wrongDriver("Kysely", "MysqlDialect", "PostgresDialect");
}

/** `withSchema` and `withPlugin` copy the executor, so the class is patched for all executors with the same adapter. */
export function routeKysely(db: Kysely): Routing {
  checkKysely(db);
  const { adapter } = db.getExecutor();
  const install = () => {
    const prototype = Object.getPrototypeOf(db.getExecutor()) as Executor;
    // The executors that already have their connection.
    const pinned = new WeakSet<Executor>();
    for (const method of derivations) {
      const derive = prototype[method];
      prototype[method] = function (argument) {
        const derived = derive.call(this, argument);
        if (method === "withConnectionProvider" || pinned.has(this)) pinned.add(derived);
        return derived;
      };
    }
    const { provideConnection } = prototype;
    // Whether the program has taken a connection outside a transaction.
    const isUnjoined = new WeakMap<Connection, boolean>();
    prototype.provideConnection = function (use) {
      if (this.adapter !== adapter) return provideConnection.call(this, use);
      const route = findRoute(adapter);
      if (pinned.has(this)) {
        return provideConnection.call(this, (connection) =>
          route && isUnjoined.get(connection) ? Promise.reject(route.refuseUnjoined()) : use(connection));
      }
      if (route) return borrowConnection(route).then(markLocal(use));
      return provideConnection.call(this, (connection) => {
        isUnjoined.set(connection, !currentContext().isAcquiring);
        return markLocal(use)(connection);
      });
    };
  };
  return { key: adapter, install };
}

async function borrowConnection(route: Route): Promise<Connection> {
  const executor = ((await route.join()) as Kysely).getExecutor().withoutPlugins();
  const block = new BlockInterceptor(route);
  // Kysely sends BEGIN within the callback, whose id must be the greater one.
  block.id = newBlockId();
  return {
    executeQuery: (query) =>
      block.intercept(query.sql)?.then(() => ({ rows: [] })) ?? runInBlock(block.id, () => executor.executeQuery(query)),
    streamQuery: (...args) => executor.stream(...args),
  };
}

export function adaptKysely(db: Kysely, admit: Admit): Promise<Lease> {
  checkKysely(db);
  return admitAtPool(db.getExecutor().adapter, admit, () => begin(db));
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
