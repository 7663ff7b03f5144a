import { AsyncLocalStorage } from "node:async_hooks";

import { checkNames } from "../base/library.js";
import type { Library } from "../base/library.js";
import { patchMethod } from "../base/patch.js";
import { shareState } from "../base/shared.js";
import { Loan, runOnLoan } from "../core/borrowers.js";
import { newBlockId, runWith } from "../core/context.js";
import type { Block, InnerTransaction, Route } from "../core/context.js";
import type { Admit, Lease } from "../core/lease.js";
import type { Routing } from "../core/policy.js";
import type { Connector } from "./connector.js";
import { catchError, wrongDriver } from "./errors.js";
import { mysql2 } from "./mysql2.js";
import { pg } from "./pg.js";
import { bindCalls, findRoute, markLocal } from "./route.js";
import type { CallRunner } from "./route.js";
import { checkTransactional, patchTransactional } from "./typeorm-transactional.js";

// `broadcast` ignores an event for which it has no method.
const broadcastMethods = ["Start", "Commit", "Rollback"].flatMap((step) =>
  ["Before", "After"].map((time) => `broadcaster.broadcast${time}Transaction${step}Event`));

export const library = {
  title: "TypeORM", packageName: "typeorm", minimumVersion: "0.3",
  names: {
    source: ["initialize", "subscribers"],
    registered: ["driver.obtainMasterConnection"],
    runner: ["broadcaster.broadcast", "transactionDepth", "isTransactionActive", ...broadcastMethods],
  },
  optionalNames: {
    source: ["driver.master|driver.pool"],
  },
} satisfies Library;

/** A DataSource of TypeORM, whose entity managers have the type T. */
export interface TypeOrmSource<T> {
  createQueryRunner(): { manager: T };
}

interface DataSource {
  readonly options: { readonly type: string; readonly isolationLevel?: string };
  readonly manager: { transaction(...args: unknown[]): unknown };
  readonly subscribers: object[];
  readonly driver: { readonly master?: object; readonly pool?: object; obtainMasterConnection(): Promise<object | [object, unknown]> };
  createQueryRunner(mode?: string): QueryRunner;
}

interface Manager {
  readonly queryRunner: QueryRunner;
}

interface QueryRunner {
  readonly manager: Manager;
  readonly broadcaster: { broadcast(event: string): Promise<void> };
  isTransactionActive: boolean;
  transactionDepth: number;
  connect(): Promise<object>;
  query(sql: string): Promise<unknown>;
  stream(sql: string): Promise<unknown>;
  release(): Promise<void>;
}

// Only subscribers may use the runner during its join, and with a spare connection after the transaction.
const subscriberContext = shareState("typeorm.subscriberContext", new AsyncLocalStorage<{ runner: QueryRunner; spare?: QueryRunner }>());
// The runner of each transaction at a registered source. Subscribers keep state on it, so all events must have the same one.
const sharedRunners = shareState("typeorm.runners", new WeakMap<DataSource, WeakMap<object, QueryRunner>>());
// The shared runner of each view, and the view's open transaction.
const views = shareState("typeorm.views", new WeakMap<QueryRunner, { runner: QueryRunner; inner?: InnerTransaction | undefined }>());
const outcomeListeners = ["afterTransactionCommit", "beforeTransactionRollback", "afterTransactionRollback"];

export function isDataSource(source: object): source is DataSource {
  return "createQueryRunner" in source && "driver" in source;
}

function checkTypeOrm(source: DataSource): Connector {
  checkNames(library, "source", source);
  const connector = { postgres: pg, mysql: mysql2, mariadb: mysql2 }[source.options.type];
  if (!connector) throw wrongDriver("TypeORM", source.options.type, 'type: "postgres", "mysql" or "mariadb"');
  return connector;
}

/** Repositories, managers and query builders all get their runner from the source, also for a replica. */
export function routeTypeOrm(source: DataSource): Routing {
  const connector = checkTypeOrm(source);
  checkNames(library, "registered", source);
  const install = () => {
    if (!sharedRunners.has(source)) sharedRunners.set(source, new WeakMap());
    patchTransactional();
    patchMethod(source, "createQueryRunner", (create) => {
      const route = findRoute(source);
      if (route) checkTransactional(source);
      return route ? borrowRunner(findRunner(source, route.transaction, () => create("master")), route) : create();
    });
    const mark = (run: (...args: unknown[]) => unknown) =>
      markLocal([source], (manager: Manager, ...rest: unknown[]) => runOnLoan(() => runWithManager(manager, (own) => run(own, ...rest))));
    patchMethod(source.manager, "transaction", (transaction, args) =>
      transaction(...args.map((arg) => (typeof arg === "function" ? mark(arg as () => unknown) : arg))));
    patchMethod(source.driver, "obtainMasterConnection", async (obtain) => {
      const obtained = await obtain();
      connector.watchClient(source, Array.isArray(obtained) ? (obtained[0] as object) : obtained);
      return obtained;
    });
  };
  return { key: source, commitsAlone: connector === mysql2, install };
}

/** A callback has its block in the context, so its manager has the shared runner, as the events of subscribers do. */
function runWithManager({ queryRunner }: Manager, callback: (manager: Manager) => unknown): unknown {
  const view = views.get(queryRunner);
  if (!view) return callback(queryRunner.manager);
  const { runner, inner } = view;
  const run: CallRunner = (call) => runWith({ inner }, call);
  return run(() => callback(bindManager(runner, run, runner)));
}

/** Returns the shared runner's manager for one transaction. Its repositories and query builders belong to that transaction too. */
function bindManager(runner: QueryRunner, run: CallRunner, shown: QueryRunner): Manager {
  const follow = (value: unknown): unknown => {
    if (value === runner) return shown;
    return (value as Partial<Manager> | null | undefined)?.queryRunner === runner ? bindCalls(value as object, run, follow) : value;
  };
  return bindCalls(runner.manager, run, follow);
}

function findRunner(source: DataSource, transaction: object, create: () => QueryRunner): QueryRunner {
  const runners = sharedRunners.get(source);
  const runner = runners?.get(transaction) ?? create();
  runners?.set(transaction, runner);
  return runner;
}

/** Returns a view of the shared runner. The view cannot release the runner, and its transactions are inner blocks. */
function borrowRunner(runner: QueryRunner, route: Route): QueryRunner {
  const connect = async () => {
    // The join waits for the subscribers, so their queries must not wait for the join.
    if (subscriberContext.getStore()?.runner !== runner) await route.join();
    return route.client();
  };
  // TypeORM needs the runner before the branch has joined. The join replaces `connect`.
  if (!Object.hasOwn(runner, "connect")) Object.assign(runner, { connect, isTransactionActive: true, transactionDepth: 1 });
  const blocks: Block[] = [];
  const loan = new Loan();
  const state: { runner: QueryRunner; inner?: InnerTransaction | undefined } = { runner };
  // A block stays open after a failed commit, because programs then call rollbackTransaction.
  const endBlock = async (method: keyof Block) => {
    const block = blocks.at(-1);
    if (!block) throw new TypeError("the query runner has not started a transaction");
    await block[method]();
    blocks.pop();
    if (blocks.length === 0) state.inner = undefined;
    overrides.isTransactionActive = blocks.length > 0;
  };
  let id: number | undefined;
  let manager: Manager | undefined;
  const run: CallRunner = (call) => (id === undefined ? runWith({ inner: undefined }, call) : loan.run(call, id, state.inner));
  const overrides = {
    connect,
    get manager(): Manager {
      return (manager ??= bindManager(runner, run, view));
    },
    get broadcaster() {
      return bindCalls(runner.broadcaster, run);
    },
    stream(this: QueryRunner, ...args: [string]) {
      return run(() => runner.stream.apply(this, args));
    },
    query(this: QueryRunner, ...args: [string]) {
      return loan.run(() => runner.query.apply(this, args), id, state.inner);
    },
    // After the transaction, the error of `connect` names the cure.
    isReleased: false,
    isTransactionActive: true,
    release: () => {
      loan.end();
      return Promise.resolve();
    },
    startTransaction: async (isolation?: string) => {
      id ??= newBlockId();
      blocks.push(await route.begin(isolation));
      state.inner ??= { resource: route.resource };
      overrides.isTransactionActive = true;
      await connect();
    },
    commitTransaction: () => endBlock("commit"),
    rollbackTransaction: () => endBlock("rollBack"),
  };
  const view = new Proxy(runner, { get: (target, key): unknown => Reflect.get(Object.hasOwn(overrides, key) ? overrides : target, key) });
  views.set(view, state);
  return view;
}

export function adaptTypeOrm(source: DataSource, transaction: object, admit: Admit): Promise<Lease> {
  const connector = checkTypeOrm(source);
  const runner = findRunner(source, transaction, () => source.createQueryRunner());
  checkNames(library, "runner", runner);
  return acquireLease(source, connector, runner, admit);
}

/** The program's runner gets the handle. A second runner holds the connection, so the program cannot release it. */
async function acquireLease(source: DataSource, connector: Connector, runner: QueryRunner, admit: Admit): Promise<Lease> {
  const pool = source.driver.master ?? source.driver.pool;
  if (pool) await admit(pool, connector.readPoolSize(pool));
  const holder = source.createQueryRunner();
  const broadcast = (event: string) => runner.broadcaster.broadcast(event);
  const broadcastAfterwards = (event: string) => async () => {
    const spare = source.createQueryRunner();
    runner.isTransactionActive = false;
    runner.transactionDepth = 0;
    try {
      await subscriberContext.run({ runner, spare }, broadcast, event);
    } finally {
      await spare.release();
    }
  };
  return {
    connection: await holder.connect(),
    isolation: source.options.isolationLevel,
    open: async (handle) => {
      runner.connect = async () => {
        const hook = subscriberContext.getStore();
        return hook?.runner === runner && hook.spare ? await hook.spare.connect() : handle;
      };
      runner.isTransactionActive = true;
      await subscriberContext.run({ runner }, async () => {
        await broadcast("BeforeTransactionStart");
        runner.transactionDepth = 1;
        await broadcast("AfterTransactionStart");
      });
      return runner.manager;
    },
    beforeCommit: () => broadcast("BeforeTransactionCommit"),
    release: () => holder.release(),
    wrapError: async (error) => {
      const failing = runWith({ isAcquiring: true }, () => source.createQueryRunner());
      // At MySQL, TypeORM passes a callback or calls `promise`, depending on its version.
      const query = (_sql: string, _values: unknown, done?: (error: Error) => unknown) => (done ? done(error) : Promise.reject(error));
      failing.connect = () => Promise.resolve({ query, promise: () => ({ query }) });
      return await catchError(failing.query("COMMIT"));
    },
    hasHooks: () => source.subscribers.some((subscriber) => outcomeListeners.some((name) => name in subscriber)),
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
