import { emitWarning, InDoubtError, retryable, sqlstate } from "./base/errors.js";
import { repairPatches } from "./base/patch.js";
import { formatDuration, sleepWithJitter } from "./base/time.js";
import { Ambient } from "./core/ambient.js";
import { HeldBranches } from "./core/attached.js";
import { Attempt } from "./core/attempt.js";
import { currentContext, runDetached, runWith } from "./core/context.js";
import type { Driver } from "./core/driver.js";
import { checkLevel, findBranchLevel, includesLevel, needsSnapshots } from "./core/isolation.js";
import type { GlobalIsolation, Isolation } from "./core/isolation.js";
import { LockLease } from "./core/lock.js";
import type { Lock, LockOptions } from "./core/lock.js";
import { PoolGate } from "./core/pool-gate.js";
import { registeredInCopy, Registry } from "./core/registry.js";
import { checkRuntime } from "./core/runtime.js";
import type { Settings, State } from "./core/state.js";
import { watchPoolClass } from "./libraries/hidden-pool.js";
import { fetchInContext } from "./libraries/http/fetch.js";
import { createMiddleware } from "./libraries/http/middleware.js";
import type { Middleware } from "./libraries/http/middleware.js";
import { findRouting, leaseConnection } from "./libraries/index.js";
import { MysqlBranch } from "./mysql/branch.js";
import { isMysql } from "./mysql/mysql2.js";
import { Branch } from "./postgres/branch.js";
import { STATE_ENDED_IN_BLOCK, STATE_STRAY_COMMIT } from "./postgres/branch-sql.js";
import { dialect } from "./postgres/helpers.js";
import { watchClass } from "./postgres/locate.js";
import type { PgModule } from "./postgres/pg.js";
import { Fixture, TestMode } from "./testing.js";
import type { Testing } from "./testing.js";
import { Transaction } from "./transaction.js";
import { Coordinators } from "./transport/coordinators.js";
import type { TLS } from "./transport/credentials.js";
import { decodeResults, encodeStatement } from "./transport/execute.js";
import type { Executed, Statement } from "./transport/execute.js";
import { encodeClaim } from "./transport/idempotency.js";
import type { IdempotencyOptions } from "./transport/idempotency.js";
import type { Begun } from "./transport/prefetch.js";
import { Service } from "./transport/service.js";

const isolations: Isolation[] = ["read committed", "repeatable read", "serializable"];
// The first and the longest pause before a retry, in milliseconds.
const firstRetry = 20;
const maxRetry = 1000;
// How often a transaction tries to get its snapshots. The function has not run yet, so these tries are not retries.
const maxStarts = 3;
// The coordinator has the same default and limit.
const defaultTimeout = 30_000;
const maxTimeout = 86_400_000;

const driver: Driver<State> = {
  sqlstates: { strayCommit: STATE_STRAY_COMMIT, endedInBlock: STATE_ENDED_IN_BLOCK },
  leaseConnection,
  createBranch: (resource, lease, state) =>
    (isMysql(lease.connection) ? new MysqlBranch(resource, lease, state, dialect.patterns) : new Branch(resource, lease, state)),
};
// Inner transactions get the same object as their outer transaction.
const handles = new WeakMap<Attempt, Transaction>();
const constructorKey = Symbol("connect");

/** Settings of a client. All times are milliseconds. */
export interface Options {
  /**
   * The HTTP address of the coordinator, or those of all that share a log. Defaults to the variable GAVEL_URL, with
   * commas between addresses, and then to http://127.0.0.1:7441.
   */
  url?: string | string[];
  /** Proves the client's name. Defaults to the directory in the variable GAVEL_TLS. */
  tls?: TLS;
  /** Proves the client's name, instead of a certificate. Defaults to the variable GAVEL_TOKEN. */
  token?: string;
  /** Returns the current token, for a token that expires. It is called before each request, and replaces `token`. */
  tokenProvider?: () => string | Promise<string>;
  /**
   * Commits a transaction that names one database with a plain COMMIT, without the coordinator. Such a transaction has no
   * id, its outcome stays unknown if the response to COMMIT is lost, and strict readers see a local commit. Defaults to true.
   */
  plainCommit?: boolean;
  /** How long a call waits for a coordinator that serves, before it throws a RefusedError. Defaults to 10000. */
  connectTimeout?: number;
  /** How long a call asks for the outcome, before it throws an InDoubtError. Defaults to 60000. */
  patience?: number;
  /** The module pg, if a bundler has included it. Kysely, Prisma and wrappers around a client need it then. */
  pg?: PgModule;
  /** The default for the transactions of this client. Defaults to "none". */
  globalIsolation?: GlobalIsolation;
}

/** Settings of a transaction. */
export interface TransactionOptions {
  /**
   * The transaction is rolled back if it is not committed within this time, in milliseconds. Each retry has the whole
   * time. Defaults to 30000.
   */
  timeout?: number;
  /** Shown to operators. */
  label?: string;
  /** How often the work runs again after an error that is `retryable`. Defaults to 0. */
  retries?: number;
  /** Applies to each database alone: see `globalIsolation`. Defaults to the level of the library or the database. */
  isolation?: Isolation;
  /** Defaults to that of the client. `execute` over several databases takes only "none". */
  globalIsolation?: GlobalIsolation;
  /**
   * Makes writes fail with SQLSTATE 25006. The transaction then has no conflicts, and commits nothing. It needs the
   * `globalIsolation` "repeatable read", "strict" or "serializable". Within a transaction that may write, it causes a
   * TypeError. Defaults to false.
   */
  readOnly?: boolean;
  /** Commits or rolls back independently of any transaction around the call. Defaults to false. */
  separate?: boolean;
}

/**
 * Creates a client, and registers the pool or library instance of each database as `Gavel.register` does. It opens no
 * connection. Inner transactions join their outer transaction, also if you pass no pools. Throws a TypeError for an
 * unsupported pool or an invalid option.
 *
 * A transaction at one database ends with a plain COMMIT, and needs no coordinator. If the response to that COMMIT is lost,
 * the transaction throws an InDoubtError, and only your data shows the outcome. Pass an `idempotencyKey` to avoid that.
 */
export function connect(sources: Record<string, object> = {}, options: Options = {}): Gavel {
  return new Gavel(constructorKey, options).register(sources);
}

/** A client of one coordinator, or of several that share a log. Create it with `connect`. */
export class Gavel {
  readonly #coordinators: Coordinators;
  readonly #connectTimeout: number;
  readonly #service: Service;
  readonly #plainCommit: boolean;
  readonly #globalIsolation: GlobalIsolation;
  readonly #poolGate = new PoolGate();
  readonly #heldBranches = new HeldBranches();
  readonly #resourcesWithoutGrant = new Set<string>();
  readonly #registry = new Registry(findRouting);
  readonly #test = new TestMode(() => new Fixture(this.#newAttempt({}), undefined));

  /** Only `connect` can create a client. The class is exported as a type, and as a token for dependency injection. */
  constructor(key: typeof constructorKey, options: Options) {
    if ((key as unknown) !== constructorKey) throw new TypeError("new Gavel() was removed; use connect(pools, options)");
    const { url, tls, token, tokenProvider, connectTimeout = 10_000, patience = 60_000, pg, globalIsolation = "none" } = options;
    this.#plainCommit = options.plainCommit ?? true;
    checkLevel(globalIsolation);
    this.#globalIsolation = globalIsolation;
    const urls = url ?? readVariable("GAVEL_URL") ?? "http://127.0.0.1:7441";
    this.#coordinators = new Coordinators(
      typeof urls === "string" ? urls.split(",").map((u) => u.trim()) : urls,
      tls ?? readVariable("GAVEL_TLS"),
      tokenProvider ?? token ?? readVariable("GAVEL_TOKEN"),
    );
    this.#connectTimeout = connectTimeout;
    this.#service = new Service(this.#coordinators, connectTimeout, patience);
    if (pg) watchClass((pg.Client as { prototype?: unknown }).prototype);
    if (pg) watchPoolClass((pg as { Pool?: { prototype?: unknown } }).Pool?.prototype);
  }

  /** Runs the application's tests without a coordinator. */
  get testing(): Testing {
    return this.#test;
  }

  /** Sends pending failure reports, returns prefetched transactions, and closes idle connections to the coordinators. */
  close(): void {
    this.#service.close();
  }

  /**
   * Registers the pool or library instance of each resource. Within a transaction of this client, work on these objects
   * then joins the transaction, and so do inner transactions. Outside a transaction, the objects work as before.
   * If a library runs on a pool of pg or mysql2 that you create, prefer to register that pool.
   *
   * The call also applies to running transactions, and may replace the object of a resource. Work on the old object still
   * joins. A transaction can use only one of the two objects, and otherwise rolls back.
   */
  register(sources: Record<string, object>): this {
    void checkRuntime();
    for (const [resource, source] of Object.entries(sources)) this.#registry.addSource(resource, source);
    return this;
  }

  /** Runs a function outside the current transaction, together with all work that the function starts. */
  detached<T>(work: () => T | PromiseLike<T>): Promise<T> {
    // A query of Knex, Drizzle or Prisma starts in the context that awaits it.
    return runDetached(async () => await work());
  }

  /**
   * Returns a `fetch` whose requests carry the current transaction. A failed request, a status of 400 or above, or a
   * response without votes makes the transaction roll back. Use it only for services that you trust.
   */
  wrapFetch<F extends (input: never, init?: never) => Promise<unknown>>(send: F): F {
    return fetchInContext.bind(undefined, send as unknown as typeof fetch) as unknown as F;
  }

  /**
   * Returns middleware that runs a request in its caller's transaction. The work on the registered pools is prepared when
   * the handler has responded and returned, and is rolled back if the status is 400 or above. Other requests pass through.
   */
  middleware({ isolation }: { isolation?: Isolation } = {}): Middleware {
    checkOptions(isolation ? { isolation } : {});
    return createMiddleware(({ id, timeout = defaultTimeout }) => {
      if (this.#test.isOn) throw new TypeError("a service in test mode cannot join the transaction of a caller");
      if (needsSnapshots(this.#globalIsolation)) {
        throw new TypeError(`a service with globalIsolation "${this.#globalIsolation}" cannot join the transaction of a caller`);
      }
      const attempt = this.#newAttempt({
        partOf: id, timeout: Math.min(timeout, maxTimeout), isolation, globalIsolation: this.#globalIsolation,
        canRetry: true,
      });
      return new Ambient(attempt, isolation);
    });
  }

  /**
   * Runs a function as one transaction over the databases that the coordinator knows by these names, and returns what
   * the function returns. It commits when the function has ended, and rolls back and throws the same error if that
   * throws.
   *
   * A call within another transaction joins that transaction unless it has the option `separate`. The outer timeout and
   * retries apply, and an error rolls everything back.
   *
   * Throws a RefusedError if nothing has begun, an AbortedError after a rollback, an InDoubtError or HeuristicError if
   * the outcome is unknown or mixed, and a CommittedError if a hook fails after the commit. At the timeout, and in a
   * deadlock over databases, the work is rolled back at once; the AbortedError follows when the function has ended.
   */
  transaction<T>(
    resources: string[], work: (tx: Transaction) => Promise<T>, options?: TransactionOptions & { idempotencyKey?: undefined },
  ): Promise<T>;
  /**
   * Runs a transaction that commits at most once for its `idempotencyKey`. If the key has committed, the function does not
   * run, and the result is undefined. A rollback frees the key. While another transaction has the key, the call waits for
   * about its own timeout. The coordinator always decides, also at one database. After an InDoubtError, repeat the call.
   *
   * Throws a RefusedError with IDEMPOTENCY_KEY_REUSED for another body, and a TypeError within a transaction that does not
   * have the same key.
   */
  transaction<T>(
    resources: string[], work: (tx: Transaction) => Promise<T>, options?: TransactionOptions & IdempotencyOptions,
  ): Promise<T | undefined>;
  async transaction<T>(
    resources: string[], work: (tx: Transaction) => Promise<T>, options: TransactionOptions & IdempotencyOptions = {},
  ): Promise<T | undefined> {
    const { timeout = defaultTimeout, label = "", idempotencyKey, readOnly = false } = options;
    const globalIsolation = options.globalIsolation ?? this.#globalIsolation;
    checkLevel(globalIsolation, options.isolation);
    if (options.separate) {
      return await runDetached(() => this.transaction(resources, work, { ...options, separate: false }), currentContext().scopes);
    }
    checkOptions(options);
    const claim = encodeClaim(options);
    if (!claim && "key" in options) emitWarning("transaction ignores key, so it may run twice", "pass idempotencyKey");
    const outer = this.#findOuter(options);
    if (outer) return await outer.runInner(() => work(findHandle(outer)), options.isolation);
    // If each transaction schedules the next one, their contexts would keep all of them in memory.
    if (Ambient.current()) return await this.transaction(resources, work, { ...options, separate: true });
    let { isolation } = options;
    if (needsSnapshots(globalIsolation)) {
      isolation = findBranchLevel(globalIsolation);
      resources = [...new Set(resources.length > 0 ? resources : this.#registry.sources.keys())];
      if (resources.length === 0) throw new TypeError(`globalIsolation "${globalIsolation}" needs the names of all databases`);
    } else if (readOnly) {
      throw new TypeError('readOnly needs the globalIsolation "repeatable read", "strict" or "serializable"');
    }
    const { fixture } = this.#test;
    const isTest = this.#test.isOn;
    const runAttempts = (run: (canRetry: boolean) => Promise<T | undefined>) =>
      isTest && claim ? this.#test.runOnce(claim, timeout, () => runWithRetries(options, run)) : runWithRetries(options, run);
    if (fixture) return await runAttempts(() => fixture.runInner(() => work(findHandle(fixture)), isolation, idempotencyKey, readOnly));
    const { locks } = currentContext();
    let isPlain = isTest || (this.#plainCommit && resources.length <= 1 && locks.length === 0 && globalIsolation === "none" && !claim);
    if (isPlain && !(timeout >= 0 && timeout <= maxTimeout)) {
      throw new TypeError(`timeout must be between 0 and ${String(maxTimeout)} (got ${String(timeout)})`);
    }
    const runAttempt = async (canRetry: boolean, starts = 1): Promise<T | undefined> => {
      for (const { lost } of locks) if (lost) throw lost;
      const begun = isPlain ? undefined : await this.#service.begin({ resources, label, timeout }, claim);
      if (begun?.answer.existing) return undefined;
      const attempt = this.#newAttempt({
        timeout: begun?.timeout ?? (timeout || defaultTimeout), label, isolation, locks, globalIsolation, readOnly,
        canRetry, isTest, resources,
      }, begun);
      const ambient = new Ambient(attempt, isolation, idempotencyKey, readOnly);
      try {
        return await attempt.run(ambient, () => work(findHandle(ambient)));
      } catch (error) {
        if (attempt.state.needsCoordinator) isPlain = false;
        if (attempt.hasStarted || starts === maxStarts || sqlstate(error) !== "40001") throw error;
        return await runAttempt(canRetry, starts + 1);
      }
    };
    return await runAttempts(runAttempt);
  }

  /**
   * Runs a function under a named lock, and returns what the function returns. The lock is renewed until the function
   * ends. Each transaction that the function begins checks the lock's token at its databases, and throws a LockLostError
   * if there is a newer holder. The databases need the tables of `gavel init fence`.
   *
   * Throws a LockHeldError if another holder keeps the lock, and a RefusedError if no coordinator grants it.
   */
  async lock<T>(name: string, work: (lock: Lock) => Promise<T>, options: LockOptions = {}): Promise<T> {
    const { scopes, locks } = currentContext();
    if (scopes.some((scope) => scope.running) || Ambient.current()?.isOpen) {
      throw new TypeError("the lock would end before the transaction commits; begin the transaction within the lock");
    }
    if (locks.some((lock) => lock.name === name && !lock.lost)) throw new TypeError(`lock ${name} is held by the caller`);
    if (this.#test.isOn) return await this.#test.locks.run(name, work, options.wait ?? 0);
    const lease = await LockLease.acquire(this.#coordinators, name, options, this.#connectTimeout);
    try {
      const held = [...locks.filter((lock) => lock.name !== name), lease];
      return await runWith({ locks: held }, () => work({ name, token: lease.token, signal: lease.signal }));
    } finally {
      await lease.release();
    }
  }

  /**
   * Has the coordinator run statements as one transaction, in one call, and returns when it is committed. The operator
   * must have allowed that: see --execute. A `key` makes the transaction happen once: a call that is repeated with its
   * key within 24 hours does not run again, even from another process. By default each call has a new key, with which it
   * is repeated after a lost answer.
   *
   * With `group` it may share a transaction with concurrent calls, which is much faster under load. Its statements may
   * then run several times, and a repetition of its key needs `group` too. See docs/guides/groups.md.
   *
   * Throws a RefusedError if the call has changed nothing, an AbortedError, InDoubtError or HeuristicError.
   */
  async execute(statements: Statement[], options: TransactionOptions & { key?: string; group?: boolean } = {}): Promise<Executed> {
    const { key, timeout = defaultTimeout, label = "", isolation, retries } = options;
    checkOptions(options);
    if (key === undefined && "idempotencyKey" in options) emitWarning("execute ignores idempotencyKey, so it may run twice", "pass key");
    if (this.#test.isOn) throw new TypeError("execute needs a coordinator, and the client is in test mode; mock it, or use transaction");
    if (!options.separate && this.#findOuter({})) {
      throw new TypeError("execute cannot join the transaction around it; use the registered pools, or pass separate: true");
    }
    if (key !== undefined && retries) throw new TypeError("a key stands for one transaction, so it cannot have retries");
    if (currentContext().locks.length > 0) {
      throw new TypeError("execute cannot check the token of a lock; use transaction");
    }
    const hasSeveral = new Set(statements.map(({ resource }) => resource)).size > 1;
    const level = options.globalIsolation ?? this.#globalIsolation;
    checkLevel(level);
    if (options.readOnly) throw new TypeError("execute has no readOnly; use transaction");
    if (needsSnapshots(level) || (level !== "none" && hasSeveral)) {
      throw new TypeError('execute has no globalIsolation; use transaction, or pass globalIsolation: "none"');
    }
    const request = {
      statements: statements.map(encodeStatement), timeout: formatDuration(timeout), label,
      isolation: isolation && `ISOLATION_${isolation.toUpperCase().replace(" ", "_")}`,
      ...(options.group ? { group: true } : {}),
    };
    return runWithRetries(options, async () => decodeResults(await this.#service.execute(request, key, timeout)));
  }

  /**
   * Returns when a transaction is known to be committed. Throws an AbortedError or HeuristicError if it ended so, and an
   * InDoubtError if the time is over.
   */
  async wait(id: string, { patience }: { patience?: number | undefined } = {}): Promise<void> {
    if (!id) throw new InDoubtError("the coordinator does not know a plain commit; check the data", { id });
    await this.#service.wait(id, patience);
  }

  /** Returns the transaction that a new transaction must join. Throws if there is one that it cannot join. */
  #findOuter({ globalIsolation = "none", idempotencyKey, readOnly }: TransactionOptions & IdempotencyOptions): Ambient | undefined {
    const outer = Ambient.current();
    const { locals = [] } = currentContext();
    if (!outer && locals.find(({ owners }) => owners.some((owner) => registeredInCopy.has(owner)))?.running) {
      throw new TypeError(
        "a transaction of gavel cannot join a library's transaction; begin gavel's transaction first, or pass separate: true",
      );
    }
    if (!outer) return undefined;
    // A transaction of another copy of this package has another class.
    if (!(outer instanceof Ambient) || outer.registry !== this.#registry) {
      throw new TypeError("the outer transaction belongs to another client; share one Gavel, or pass separate: true");
    }
    if (!includesLevel(outer.attempt.settings.globalIsolation, globalIsolation) && !this.#test.isOn) {
      throw outer.fail(new TypeError("an inner transaction cannot turn on globalIsolation; pass it to the outer transaction"));
    }
    if (readOnly && !outer.isReadOnly) {
      throw outer.fail(new TypeError("an inner transaction cannot turn on readOnly; pass it to the outer transaction"));
    }
    if (idempotencyKey !== undefined && idempotencyKey !== outer.idempotencyKey) {
      throw outer.fail(new TypeError("an inner transaction cannot have its own idempotencyKey; pass it to the outer transaction"));
    }
    return outer;
  }

  /** The defaults are for a part or a fixture, which this client does not begin at the coordinator. */
  #newAttempt(settings: Partial<Settings>, begun?: Begun): Attempt {
    const { timeout = maxTimeout, label = "", globalIsolation = "none", resources = [] } = settings;
    repairPatches();
    return new Attempt(this.#service, begun, {
      timeout, label, isolation: undefined, globalIsolation, locks: [],
      registry: this.#registry, driver, isTest: this.#test.isOn, poolGate: this.#poolGate,
      heldBranches: this.#heldBranches, resourcesWithoutGrant: this.#resourcesWithoutGrant, ...settings,
      runSeparately: (resource, work, level) => {
        const isolation = isolations.find((name) => name === level?.toLowerCase());
        return this.transaction(needsSnapshots(globalIsolation) ? [...resources, resource] : [resource], work, {
          separate: true, timeout, label, globalIsolation, ...(isolation && { isolation }),
        });
      },
    });
  }
}

function findHandle({ attempt }: Ambient): Transaction {
  const handle = handles.get(attempt) ?? new Transaction(attempt);
  handles.set(attempt, handle);
  return handle;
}

function checkOptions({ retries = 0, isolation }: TransactionOptions): void {
  if (!Number.isInteger(retries) || retries < 0) throw new TypeError(`retries must be at least 0 (got ${String(retries)})`);
  if (isolation !== undefined && !isolations.includes(isolation)) {
    throw new TypeError(`isolation must be one of ${isolations.join(", ")} (got ${isolation})`);
  }
}

/** Runs a transaction until it commits or must not run again. */
async function runWithRetries<T>({ retries = 0 }: TransactionOptions, run: (canRetry: boolean) => Promise<T>): Promise<T> {
  for (let done = 0; ; done++) {
    try {
      return await run(done < retries);
    } catch (error) {
      if (done >= retries || !retryable(error)) throw error;
    }
    await sleepWithJitter(Math.min(firstRetry * 2 ** done, maxRetry));
  }
}

/** Returns a variable of the environment, if it is not empty. */
function readVariable(name: string): string | undefined {
  return process.env[name] === "" ? undefined : process.env[name];
}
