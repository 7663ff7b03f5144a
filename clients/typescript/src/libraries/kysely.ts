import { checkNames } from "../base/library.js";
import type { Library } from "../base/library.js";
import { patchMethod } from "../base/patch.js";
import { shareState } from "../base/shared.js";
import { Loan } from "../core/borrowers.js";
import { currentContext, newBlockId, runWith } from "../core/context.js";
import type { Route } from "../core/context.js";
import { runAsQuery, runOpening } from "../core/helpers.js";
import type { Admit, Lease } from "../core/lease.js";
import type { Routing } from "../core/registry.js";
import { alreadyBegun } from "./errors.js";
import { admitAtPool, announceLoan, repeatCheckout } from "./hidden-pool.js";
import { bindCalls, BlockInterceptor, findRoute, markLocal } from "./route.js";

// The methods that derive one executor from another.
const derivations = ["withConnectionProvider", "withPlugin", "withPlugins", "withPluginAtFront", "withoutPlugins"] as const;

export const library = {
  title: "Kysely", packageName: "kysely", minimumVersion: "0.28",
  names: {
    instance: ["startTransaction", "getExecutor"],
    executor: ["adapter", "provideConnection"],
    registeredExecutor: ["executeQuery", ...derivations],
  },
} satisfies Library;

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
  streamQuery(...args: unknown[]): AsyncIterator<unknown>;
  // Kysely 0.29 aborts a query with these methods.
  collectSessionInfo?: ((...args: unknown[]) => unknown) | undefined;
  cancelQuery?: Connection["collectSessionInfo"];
  killSession?: Connection["collectSessionInfo"];
}

interface Executor extends Record<(typeof derivations)[number], (this: Executor, argument?: unknown) => Executor> {
  readonly adapter: object;
  provideConnection: (this: Executor, use: (connection: Connection) => Promise<unknown>) => Promise<unknown>;
  executeQuery(query: { sql: string }): Promise<unknown>;
}

interface ControlledTransaction extends Kysely {
  readonly isCommitted: boolean;
  readonly isRolledBack: boolean;
  commit(): { execute(): Promise<void> };
  rollback(): { execute(): Promise<void> };
}

const registeredAdapters = shareState("kysely.registeredAdapters", new WeakSet());
// The executors that already have their connection.
const pinned = shareState("kysely.pinnedExecutors", new WeakSet<Executor>());
const branchConnections = shareState("kysely.branchConnections", new WeakMap<Kysely, Connection>());

export function isKysely(source: object): source is Kysely {
  return "isTransaction" in source && "selectFrom" in source;
}

/** Reports whether a value is an instance of a class with this name. No library is imported for `instanceof`. */
function isInstance(value: unknown, name: string): boolean {
  if (typeof value !== "object" || value === null) return false;
  const prototype = Object.getPrototypeOf(value) as { constructor?: { name?: unknown } } | null;
  return prototype !== null && (prototype.constructor?.name === name || isInstance(prototype, name));
}

function checkKysely(db: Kysely): void {
  if (db.isTransaction) throw alreadyBegun("Kysely", "the instance of Kysely");
  checkNames(library, "instance", db);
  checkNames(library, "executor", db.getExecutor());
  const { adapter } = db.getExecutor();
  if (isInstance(adapter, "MysqlAdapter")) {
    throw new TypeError("at MariaDB and MySQL, Kysely joins through its pool; pass the pool of mysql2 to gavel.register");
  }
}

/** `withSchema` and `withPlugin` copy the executor, so the class is patched for all executors with the same adapter. */
export function routeKysely(db: Kysely): Routing {
  checkKysely(db);
  const executor = db.getExecutor();
  checkNames(library, "registeredExecutor", executor);
  const install = () => {
    registeredAdapters.add(executor.adapter);
    patchExecutorClass(Object.getPrototypeOf(executor) as Executor);
  };
  return { key: executor.adapter, install };
}

/** The class outlives its instances, so its patches must not refer to any instance. */
function patchExecutorClass(prototype: Executor): void {
  trackPinnedExecutors(prototype);
  patchMethod(prototype, "executeQuery", (execute, [query]) => runAsQuery(execute, (text) => text === query.sql));
  // Whether the program has taken a connection outside a transaction.
  const isUnjoined = new WeakMap<Connection, boolean>();
  patchMethod(prototype, "provideConnection", (provide, [use], executor) => {
    if (!registeredAdapters.has(executor.adapter)) return provide();
    const route = findRoute(executor.adapter);
    if (pinned.has(executor)) {
      return provide((...args: [Connection]) =>
        route && isUnjoined.get(args[0]) ? Promise.reject(route.refuseUnjoined()) : use(...args));
    }
    const marked = markLocal([executor.adapter], use);
    if (route) return runOpening(() => lendConnection(executor.adapter, route, provide, marked));
    return provide((...args: [Connection]) => {
      isUnjoined.set(args[0], !currentContext().isAcquiring);
      return marked(...args);
    });
  });
}

function trackPinnedExecutors(prototype: Executor): void {
  for (const method of derivations.filter((name) => name in prototype)) {
    patchMethod(prototype, method, (derive, _, executor) => {
      const derived = derive();
      if (method === "withConnectionProvider" || pinned.has(executor)) pinned.add(derived);
      return derived;
    });
  }
}

/** `provide` is Kysely's own method, which calls the dialect's `onReserveConnection`. */
async function lendConnection(
  adapter: object, route: Route, provide: (use: () => Promise<void>) => Promise<unknown>, use: (connection: Connection) => Promise<unknown>,
): Promise<unknown> {
  const loan = new Loan(route.resource);
  const real = branchConnections.get((await route.joinAsBlock()) as Kysely);
  if (!real) throw new Error(`Kysely has no connection at ${route.resource}`);
  const release = announceLoan(adapter, route, loan);
  try {
    await repeatCheckout(adapter, route, loan, () => provide(() => Promise.resolve()));
    return await use(borrowConnection(route, loan, real));
  } finally {
    release();
  }
}

/** The branch's executor runs one query at a time, so a query that waits for its turn there would block all helpers. */
function borrowConnection(route: Route, loan: Loan, real: Connection): Connection {
  // A cancel request needs a second connection of the pool.
  const delegate = (method: Connection["cancelQuery"]) =>
    method && ((...args: unknown[]) => runWith({ isAcquiring: true }, () => method.apply(real, args)));
  const [block, bound] = [new BlockInterceptor(route, loan), route.bind(real)];
  // Kysely sends BEGIN within the callback, whose id must be the greater one.
  loan.blockId = newBlockId();
  return {
    executeQuery: (query, ...rest) => block.intercept(query.sql)?.then(() => ({ rows: [] })) ?? loan.run(() => bound.executeQuery(query, ...rest)),
    // A generator sends its query when its first row is requested.
    async *streamQuery(...args) {
      const rows = bindCalls(route.bind(real.streamQuery(...args)), (call) => loan.run(call));
      yield* { [Symbol.asyncIterator]: () => rows };
    },
    collectSessionInfo: delegate(real.collectSessionInfo),
    cancelQuery: delegate(real.cancelQuery),
    killSession: delegate(real.killSession),
  };
}

export function adaptKysely(db: Kysely, admit: Admit): Promise<Lease> {
  checkKysely(db);
  // The program may register the instance after this join.
  trackPinnedExecutors(Object.getPrototypeOf(db.getExecutor()) as Executor);
  return admitAtPool(db.getExecutor().adapter, admit, () => beginLease(db));
}

async function beginLease(db: Kysely): Promise<Lease> {
  const trx = await db.startTransaction().execute();
  const isEnded = () => trx.isCommitted || trx.isRolledBack;
  const query = (sql: string) =>
    // This goes past the plugins, which expect a syntax tree.
    trx.getExecutor().provideConnection((connection) => {
      branchConnections.set(trx, connection);
      return connection.executeQuery({ sql, parameters: [] });
    });
  return {
    connection: { query },
    isBegun: true,
    open: () => trx,
    release: async ({ kind }, isBroken) => {
      if (isEnded()) return;
      // Only a rollback releases the connection if its statement fails.
      await (kind === "committed" && !isBroken ? trx.commit() : trx.rollback()).execute();
    },
  };
}
