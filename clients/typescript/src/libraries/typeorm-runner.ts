// Inside a transaction, each query runner of TypeORM is a loan, and its transactions are inner transactions with their own events.
import { AsyncLocalStorage } from "node:async_hooks";

import { patchMethod } from "../base/patch.js";
import { shareState } from "../base/shared.js";
import { Loan } from "../core/borrowers.js";
import type { Block, Route } from "../core/context.js";
import { continueNested, createHelper, endHelper, runNested } from "../core/helpers.js";
import type { Outcome } from "../core/lease.js";
import type { Connector } from "./connector.js";
import { bindCalls } from "./route.js";

export interface DataSource {
  readonly options: { readonly type: string; readonly isolationLevel?: string };
  readonly manager: Manager;
  readonly subscribers: object[];
  readonly driver: { readonly master?: object; readonly pool?: object; obtainMasterConnection(): Promise<object | [object, unknown]> };
  createQueryRunner(mode?: string): QueryRunner;
  query(sql: string): unknown;
}

interface Manager extends Record<(typeof persistMethods)[number] | "transaction", (...args: unknown[]) => unknown> {
  readonly queryRunner?: QueryRunner;
  /** TypeORM 0.3 calls it `connection`. */
  readonly dataSource?: DataSource;
  readonly connection?: DataSource;
}

export interface QueryRunner {
  readonly manager: Manager;
  readonly broadcaster: { broadcast(event: string): Promise<void> };
  data: object;
  isTransactionActive: boolean;
  transactionDepth: number;
  connect(): Promise<object>;
  query(sql: string): Promise<unknown>;
  release(): Promise<void>;
  startTransaction(isolation?: string): Promise<void>;
  commitTransaction(): Promise<void>;
  rollbackTransaction(): Promise<void>;
}

/** Where a runner comes from. */
interface Origin {
  readonly source: DataSource;
  /** The registered source, or a copy of it. */
  readonly creator: DataSource;
  readonly connector: Connector;
  readonly route: Route;
  readonly shared: QueryRunner;
}

interface Transaction {
  /** The transaction of `save` has no block, so the program can catch its error and continue unless it has written. */
  block?: Block;
  readonly isSave: boolean;
  /** Counts the writes that have succeeded or are running. */
  writes: number;
  /** The runner's data at the end of the transaction. */
  data?: object;
  hasReportedRollback?: boolean;
}

// These methods begin a transaction unless their runner has one.
const persistMethods = ["save", "remove", "softRemove", "recover"] as const;
const keepsRows = /^\s*(?:\/\*[^*]*\*\/\s*)?(?:SELECT|SHOW|SET|RESET|SAVEPOINT|RELEASE|ROLLBACK)\b/i;
const partialSave = "a save or remove of TypeORM has failed after it had written rows, which cannot be undone separately";
const outcomeEvents = { committed: ["AfterTransactionCommit"], "rolled back": ["BeforeTransactionRollback", "AfterTransactionRollback"], unknown: [] };
const outcomeListeners = ["afterTransactionCommit", "beforeTransactionRollback", "afterTransactionRollback"];
/** Only subscribers may use a runner during its join, and with a spare connection after the transaction. */
export const subscriberContext = shareState("typeorm.subscriberContext", new AsyncLocalStorage<{ runner: QueryRunner; spare?: QueryRunner }>());
// The running call of one of `persistMethods`.
const saves = shareState("typeorm.saves", new AsyncLocalStorage<{ source: DataSource | undefined; runner: QueryRunner | undefined }>());
const loans = shareState("typeorm.loans", new WeakMap<QueryRunner, Loan>());

export function hasOutcomeListeners({ subscribers }: DataSource): boolean {
  return subscribers.some((subscriber) => outcomeListeners.some((name) => name in subscriber));
}

/** Returns the hooks that send a runner's events for an outcome. */
export function broadcastOutcome(source: DataSource, runner: QueryRunner, kind: Outcome["kind"]): (() => Promise<void>)[] {
  return outcomeEvents[kind].map((event) => async () => {
    const spare = source.createQueryRunner();
    runner.isTransactionActive = false;
    runner.transactionDepth = 0;
    try {
      await subscriberContext.run({ runner, spare }, () => runner.broadcaster.broadcast(event));
    } finally {
      await spare.release();
    }
  });
}

/** The class outlives its instances, so its patches must not refer to any instance. */
export function patchManagerClass(source: DataSource): void {
  const prototype = Object.getPrototypeOf(source.manager) as Manager;
  for (const method of persistMethods) {
    patchMethod(prototype, method, (persist, args, manager) => {
      if ((args.at(-1) as { transaction?: unknown } | undefined)?.transaction === false) return persist();
      return saves.run({ source: manager.dataSource ?? manager.connection, runner: manager.queryRunner }, persist);
    });
  }
  const nest = (callback: (...args: unknown[]) => unknown) => (manager: Manager, ...rest: unknown[]) => {
    const loan = manager.queryRunner && loans.get(manager.queryRunner);
    return loan ? runNested(loan.helper, () => callback(manager, ...rest)) : callback(manager, ...rest);
  };
  patchMethod(prototype, "transaction", (transaction, args) =>
    transaction(...args.map((arg) => (typeof arg === "function" ? nest(arg as () => unknown) : arg))));
}

/** Makes a new runner work on the branch's connection. */
export function borrowRunner(runner: QueryRunner, origin: Origin): QueryRunner {
  const [save, borrowed] = [saves.getStore(), new BorrowedRunner(runner, origin)];
  if (save?.source === origin.creator) save.runner ??= runner;
  Object.defineProperties(runner, {
    // TypeORM's own methods for savepoints assign the value that the runner has already.
    isTransactionActive: { get: () => borrowed.isActive, set: (isActive: boolean) => void (borrowed.hasEnded ||= !isActive) },
    broadcaster: { get: () => borrowed.findBroadcaster() },
  });
  const [start, commit, rollBack] = [runner.startTransaction.bind(runner), runner.commitTransaction.bind(runner), runner.rollbackTransaction.bind(runner)];
  const query = runner.query.bind(runner);
  return Object.assign(runner, {
    connect: () => borrowed.connect(),
    query: (...args: Parameters<QueryRunner["query"]>) => borrowed.countWrite(args[0], query(...args)),
    // The runner stays usable. After the transaction, the error of `connect` names the cure.
    release: () => new Promise<void>((resolve) => {
      borrowed.release();
      resolve();
    }),
    startTransaction: (isolation?: string) => (runner.transactionDepth > 0 ? start(isolation) : borrowed.begin(isolation)),
    commitTransaction: () => (runner.transactionDepth > 1 ? commit() : borrowed.commit()),
    rollbackTransaction: () => (runner.transactionDepth > 1 ? rollBack() : borrowed.rollBack()),
  });
}

/** The state that gavel adds to one runner. */
class BorrowedRunner {
  /** A transaction of the runner has ended. */
  hasEnded = false;
  readonly #loan: Loan;
  readonly #broadcaster: QueryRunner["broadcaster"];
  #connection: { release(): void } | undefined;
  #transaction: Transaction | undefined;
  #awaitsOutcome = false;

  constructor(private readonly runner: QueryRunner, private readonly origin: Origin) {
    this.#loan = new Loan(origin.route.resource);
    this.#broadcaster = bindCalls(runner.broadcaster, (call) => runNested(this.#loan.helper, call));
    loans.set(runner, this.#loan);
  }

  /** Subscribers must know that plain work is part of gavel's transaction. Only `save` must begin its own transaction. */
  get isActive(): boolean {
    if (subscriberContext.getStore()?.spare) return false;
    return this.#transaction !== undefined || (!this.hasEnded && !this.#isSaving);
  }

  /** Subscribers keep state on the runner of an event until that runner reports the outcome. Plain work has the shared runner. */
  findBroadcaster(): QueryRunner["broadcaster"] {
    if (this.#awaitsOutcome || this.#isSaving) return this.#broadcaster;
    if (Object.keys(this.runner.data).length === 0) return bindCalls(this.origin.shared.broadcaster, (call) => this.#loan.run(call));
    this.#deferEvents({ isSave: false, writes: 0 });
    return this.#broadcaster;
  }

  async connect(): Promise<object> {
    const [{ source, connector, route, shared }, hook] = [this.origin, subscriberContext.getStore()];
    if (hook?.spare && hook.spare !== this.runner && hook.runner === this.runner) return await hook.spare.connect();
    // After a failure, a join would count the library's ROLLBACK TO as skipped work.
    if (this.#connection && this.#transaction) return this.#connection;
    // The join waits for the subscribers, so their queries must not wait for the join.
    if (hook?.runner !== shared) await route.joinAsBlock();
    const pool = source.driver.master ?? source.driver.pool;
    return (this.#connection ??= connector.bindLoan(route, this.#loan, pool && connector.findEvents(pool)));
  }

  countWrite(sql: string, result: Promise<unknown>): Promise<unknown> {
    const transaction = this.#transaction;
    if (!transaction?.isSave || keepsRows.test(sql)) return result;
    transaction.writes++;
    return result.catch((error: unknown) => {
      transaction.writes--;
      throw error;
    });
  }

  release(): void {
    if (this.#connection) this.#connection.release();
    else this.#loan.end();
  }

  async begin(isolation: string | undefined): Promise<void> {
    if (this.#transaction) throw new TypeError("the query runner is already starting a transaction");
    const transaction: Transaction = (this.#transaction = { isSave: this.#isSaving, writes: 0 });
    const helper = createHelper("transaction", this.origin.route.resource, this.#loan.helper);
    // Without an earlier `connect`, this call may be the first step of a concurrent task, and share its context with other tasks.
    if (this.#connection && !transaction.isSave) continueNested(helper, Promise.resolve());
    try {
      await this.connect();
      await this.#broadcaster.broadcast("BeforeTransactionStart");
      if (!transaction.isSave) transaction.block = await this.origin.route.begin(isolation);
    } catch (error) {
      this.#transaction = undefined;
      endHelper(helper);
      throw error;
    }
    this.#loan.beginTransaction(helper);
    this.runner.transactionDepth = 1;
    this.#deferEvents(transaction);
    await this.#broadcaster.broadcast("AfterTransactionStart");
  }

  /** The transaction stays open after a failed commit, because programs then call rollbackTransaction. */
  async commit(): Promise<void> {
    const transaction = this.#requireTransaction();
    await this.#broadcaster.broadcast("BeforeTransactionCommit");
    await transaction.block?.commit();
    this.#end(transaction);
  }

  async rollBack(): Promise<void> {
    const transaction = this.#requireTransaction();
    await transaction.block?.rollBack();
    // A savepoint for each save would cost two round trips, and would also cover concurrent work.
    if (transaction.writes > 0) this.origin.route.fail(partialSave);
    this.#end(transaction);
    if (!transaction.isSave) return;
    // The outer transaction may still commit.
    transaction.hasReportedRollback = true;
    for (const event of outcomeEvents["rolled back"]) await this.#broadcaster.broadcast(event);
  }

  get #isSaving(): boolean {
    return saves.getStore()?.runner === this.runner;
  }

  #requireTransaction(): Transaction {
    if (!this.#transaction) throw new TypeError("the query runner has not started a transaction");
    return this.#transaction;
  }

  #end(transaction: Transaction): void {
    transaction.data = this.runner.data;
    this.#transaction = undefined;
    this.hasEnded ||= !transaction.isSave;
    this.runner.transactionDepth = 0;
    this.#loan.endTransaction();
  }

  #deferEvents(transaction: Transaction): void {
    const { runner, origin: { source, route } } = this;
    this.#awaitsOutcome = true;
    if (!hasOutcomeListeners(source)) return;
    route.deferHook(async ({ kind }) => {
      if (transaction.hasReportedRollback) return;
      runner.data = transaction.data ?? runner.data;
      for (const broadcast of broadcastOutcome(source, runner, kind)) await broadcast();
    });
  }
}
