import { checkNames } from "../base/library.js";
import type { Library } from "../base/library.js";
import { patchMethod } from "../base/patch.js";
import { shareState } from "../base/shared.js";
import { runWith } from "../core/context.js";
import type { Route } from "../core/context.js";
import { runAsQuery } from "../core/helpers.js";
import type { Admit, Lease } from "../core/lease.js";
import type { Routing } from "../core/registry.js";
import type { Connector } from "./connector.js";
import { catchError, wrongDriver } from "./errors.js";
import { mysql2 } from "./mysql2.js";
import { pg } from "./pg.js";
import { findRoute, markLocal } from "./route.js";
import { borrowRunner, broadcastOutcome, hasOutcomeListeners, patchManagerClass, subscriberContext } from "./typeorm-runner.js";
import type { DataSource, QueryRunner } from "./typeorm-runner.js";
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

// The runner of each transaction at a registered source. It has the events of the work outside inner transactions.
const sharedRunners = shareState("typeorm.runners", new WeakMap<DataSource, WeakMap<object, QueryRunner>>());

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
    patchManagerClass(source);
    // A copy of the source has this patch too, and may create runners of another class.
    patchMethod(source, "createQueryRunner", (create, _, creator) => {
      const route = findRoute(source);
      if (!route) return create();
      checkTransactional(source, route);
      return borrowRunner(create("master"), { source, creator, connector, route, shared: findSharedRunner(source, route) });
    });
    patchMethod(source, "query", (query, [sql]) => runAsQuery(query, (text) => text === sql));
    patchMethod(source.manager, "transaction", (transaction, args) =>
      transaction(...args.map((arg) => (typeof arg === "function" ? markLocal([source], arg as () => unknown) : arg))));
    patchMethod(source.driver, "obtainMasterConnection", async (obtain) => {
      const obtained = await obtain();
      connector.watchClient(source, Array.isArray(obtained) ? (obtained[0] as object) : obtained);
      return obtained;
    });
  };
  return { key: source, install };
}

function findRunner(source: DataSource, transaction: object, create: () => QueryRunner): QueryRunner {
  const runners = sharedRunners.get(source);
  const runner = runners?.get(transaction) ?? create();
  runners?.set(transaction, runner);
  return runner;
}

function findSharedRunner(source: DataSource, route: Route): QueryRunner {
  return findRunner(source, route.transaction, () => {
    const runner = runWith({ isAcquiring: true }, () => source.createQueryRunner("master"));
    // TypeORM needs the runner before the branch has joined. The join replaces `connect`.
    const connect = () => route.joinAsBlock().then(() => route.client());
    return Object.assign(runner, { connect, isTransactionActive: true, transactionDepth: 1 });
  });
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
    hasHooks: () => hasOutcomeListeners(source),
    hooksAfter: ({ kind }) => {
      const hasEvents = kind === "committed" || runner.isTransactionActive;
      return [...(hasEvents ? broadcastOutcome(source, runner, kind) : []), () => runner.release()];
    },
  };
}
