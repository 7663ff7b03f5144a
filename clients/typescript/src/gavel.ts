import { Attempt } from "./attempt.js";
import { currentContext, runWith } from "./context.js";
import { Coordinators } from "./coordinators.js";
import type { TLS } from "./credentials.js";
import { InDoubtError, retryable } from "./errors.js";
import { watchClass } from "./locate.js";
import { LockLease } from "./lock.js";
import type { Lock, LockOptions } from "./lock.js";
import type { PgModule } from "./pg.js";
import { Service } from "./service.js";
import { decode, encode } from "./sql.js";
import type { Executed, Statement } from "./sql.js";
import { formatDuration, jitter } from "./time.js";
import { Transaction } from "./transaction.js";

const isolations = ["read committed", "repeatable read", "serializable"];
// The first and the longest pause before a retry, in milliseconds.
const firstRetry = 20;
const maxRetry = 1000;
// The coordinator has the same default and limit.
const defaultTimeout = 30_000;
const maxTimeout = 86_400_000;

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
   * id, its outcome stays unknown if the response to COMMIT is lost, and strict readers see a local commit. Defaults to
   * false.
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

/** An isolation level of PostgreSQL. It holds at each database, and not between them. */
export type Isolation = "read committed" | "repeatable read" | "serializable";

/**
 * The isolation of a transaction over all of its databases. With "read committed", a lock at one database guards data at
 * the others: after a statement has seen a transaction's changes, or has got its lock, later statements see all of that
 * transaction. A database that does not catch up ends the transaction with SQLSTATE 40001.
 */
export type GlobalIsolation = "read committed" | "none";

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
  /** Defaults to that of the library or the database. */
  isolation?: Isolation;
  /** Defaults to that of the client. `execute` over several databases takes only "none". */
  globalIsolation?: GlobalIsolation;
}

/** A client of one coordinator, or of several that share a log. */
export class Gavel {
  readonly #coordinators: Coordinators;
  readonly #connectTimeout: number;
  readonly #service: Service;
  readonly #plainCommit: boolean;
  readonly #globalIsolation: GlobalIsolation;

  constructor(options: Options = {}) {
    const { url, tls, token, tokenProvider, connectTimeout = 10_000, patience = 60_000, pg, globalIsolation = "none" } = options;
    this.#plainCommit = options.plainCommit ?? false;
    needsBarriers(globalIsolation);
    this.#globalIsolation = globalIsolation;
    const urls = url ?? setting("GAVEL_URL") ?? "http://127.0.0.1:7441";
    this.#coordinators = new Coordinators(
      typeof urls === "string" ? urls.split(",").map((u) => u.trim()) : urls,
      tls ?? setting("GAVEL_TLS"),
      tokenProvider ?? token ?? setting("GAVEL_TOKEN"),
    );
    this.#connectTimeout = connectTimeout;
    this.#service = new Service(this.#coordinators, connectTimeout, patience);
    if (pg) watchClass((pg.Client as { prototype?: unknown }).prototype);
  }

  /** Returns prefetched transactions, and closes idle connections to the coordinators. */
  close(): void {
    this.#service.close();
  }

  /**
   * Runs a function as one transaction over the databases that the coordinator knows by these names, and returns what
   * the function returns. It commits when the function has ended, and rolls back and throws the same error if that
   * throws. A call within the function of another transaction is a separate transaction.
   *
   * Throws a RefusedError if nothing has begun, an AbortedError after a rollback, an InDoubtError or HeuristicError if
   * the outcome is unknown or mixed, and a CommittedError if a hook fails after the commit. At the timeout, and in a
   * deadlock over databases, the work is rolled back at once; the AbortedError follows when the function has ended.
   */
  async transaction<T>(resources: string[], work: (tx: Transaction) => Promise<T>, options: TransactionOptions = {}): Promise<T> {
    const { timeout = defaultTimeout, label = "", isolation } = options;
    const isIsolated = needsBarriers(options.globalIsolation ?? this.#globalIsolation);
    if (isIsolated && isolation !== undefined && isolation !== "read committed") {
      throw new TypeError(
        `globalIsolation runs each branch at READ COMMITTED, and isolation is ${isolation}: remove that, or pass ` +
          'globalIsolation: "none"',
      );
    }
    const { locks } = currentContext();
    const isPlain = this.#plainCommit && resources.length <= 1 && locks.length === 0 && !isIsolated;
    if (isPlain && !(timeout >= 0 && timeout <= maxTimeout)) {
      throw new TypeError(`timeout must be between 0 and ${String(maxTimeout)} (got ${String(timeout)})`);
    }
    return await retry(options, async () => {
      for (const { lost } of locks) if (lost) throw lost;
      const begun = isPlain ? undefined : await this.#service.begin({ resources, label, timeout });
      const attempt = new Attempt(this.#service, begun, {
        timeout: begun?.timeout ?? (timeout || defaultTimeout), label, isolation, locks, isIsolated,
        hasRetries: Boolean(options.retries),
      });
      const tx = new Transaction(attempt);
      return await attempt.run(() => work(tx));
    });
  }

  /**
   * Runs a function under a named lock, and returns what the function returns. The lock is renewed until the function
   * ends. Each transaction that the function begins checks the lock's token at its databases, and throws a LockLostError
   * if there is a newer holder. The databases need the tables of `gavel fence`.
   *
   * Throws a LockHeldError if another holder keeps the lock, and a RefusedError if no coordinator grants it.
   */
  async lock<T>(name: string, work: (lock: Lock) => Promise<T>, options: LockOptions = {}): Promise<T> {
    const { scopes, locks } = currentContext();
    if (scopes.some((scope) => scope.running)) {
      throw new TypeError("the lock would end before the transaction commits; begin the transaction within the lock");
    }
    if (locks.some((lock) => lock.name === name && !lock.lost)) throw new TypeError(`lock ${name} is held by the caller`);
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
    if (key !== undefined && retries) throw new TypeError("a key stands for one transaction, so it cannot have retries");
    if (currentContext().locks.length > 0) {
      throw new TypeError("execute cannot check the token of a lock; use transaction");
    }
    const hasSeveral = new Set(statements.map(({ resource }) => resource)).size > 1;
    if (needsBarriers(options.globalIsolation ?? this.#globalIsolation) && hasSeveral) {
      throw new TypeError('execute has no globalIsolation; use transaction, or pass globalIsolation: "none"');
    }
    const request = {
      statements: statements.map(encode), timeout: formatDuration(timeout), label,
      isolation: isolation && `ISOLATION_${isolation.toUpperCase().replace(" ", "_")}`,
      ...(options.group ? { group: true } : {}), // An older coordinator refuses the field.
    };
    return retry(options, async () => decode(await this.#service.execute(request, key, timeout)));
  }

  /**
   * Returns when a transaction is known to be committed. Throws an AbortedError or HeuristicError if it ended so, and an
   * InDoubtError if the time is over.
   */
  async wait(id: string, { patience }: { patience?: number | undefined } = {}): Promise<void> {
    if (this.#plainCommit && !id) throw new InDoubtError("the coordinator does not know a plain commit; check the data", { id });
    await this.#service.wait(id, patience);
  }
}

/** Checks the options, and runs a transaction until it commits or must not run again. */
async function retry<T>({ retries = 0, isolation }: TransactionOptions, run: () => Promise<T>): Promise<T> {
  if (!Number.isInteger(retries) || retries < 0) throw new TypeError(`retries must be at least 0 (got ${String(retries)})`);
  if (isolation !== undefined && !isolations.includes(isolation)) {
    throw new TypeError(`isolation must be one of ${isolations.join(", ")} (got ${isolation})`);
  }
  for (let done = 0; ; done++) {
    try {
      return await run();
    } catch (error) {
      if (done >= retries || !retryable(error)) throw error;
    }
    await jitter(Math.min(firstRetry * 2 ** done, maxRetry));
  }
}

/** Reports whether a level has barriers. Throws for one that cannot be given. */
function needsBarriers(level: string): boolean {
  if (level === "read committed" || level === "none") return level !== "none";
  throw new TypeError(
    `globalIsolation must be one of "read committed" and "none" (got ${level}); snapshots over databases need the SDK for Go`,
  );
}

/** Returns a variable of the environment, if it is not empty. */
function setting(name: string): string | undefined {
  return process.env[name] === "" ? undefined : process.env[name];
}
