import type { TLS } from "./credentials.js";
import type { Middleware } from "./http/middleware.js";
import type { Lock, LockOptions } from "./lock.js";
import type { PgModule } from "./pg.js";
import type { Executed, Statement } from "./sql.js";
import type { Testing } from "./testing.js";
import type { Transaction } from "./transaction.js";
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
    /** Commits or rolls back independently of any transaction around the call. Defaults to false. */
    separate?: boolean;
}
/** A client of one coordinator, or of several that share a log. */
export declare class Gavel {
    #private;
    constructor(options?: Options);
    /** Runs the application's tests without a coordinator. */
    get testing(): Testing;
    /** Sends pending failure reports, returns prefetched transactions, and closes idle connections to the coordinators. */
    close(): void;
    /**
     * Registers the pool or library instance of each resource. Within a transaction of this client, work on these objects
     * then joins the transaction, and so do inner transactions. Outside a transaction, the objects work as before.
     */
    register(sources: Record<string, object>): this;
    /** Runs a function outside the current transaction, together with all work that the function starts. */
    detached<T>(work: () => T | PromiseLike<T>): Promise<T>;
    /**
     * Returns a `fetch` whose requests carry the current transaction. A failed request, a status of 400 or above, or a
     * response without votes makes the transaction roll back. Use it only for services that you trust.
     */
    wrapFetch<F extends (input: never, init?: never) => Promise<unknown>>(send: F): F;
    /**
     * Returns middleware that runs a request in its caller's transaction. The work on the registered pools is prepared when
     * the handler has responded and returned, and is rolled back if the status is 400 or above. Other requests pass through.
     */
    middleware({ isolation }?: {
        isolation?: Isolation;
    }): Middleware;
    /**
     * Runs a function as one transaction over the databases that the coordinator knows by these names, and returns what
     * the function returns. It commits when the function has ended, and rolls back and throws the same error if that
     * throws.
     *
     * After `register`, a call within another transaction joins that transaction unless it has the option `separate`. The
     * outer timeout and retries apply, and an error rolls everything back. Without `register`, each call is separate.
     *
     * Throws a RefusedError if nothing has begun, an AbortedError after a rollback, an InDoubtError or HeuristicError if
     * the outcome is unknown or mixed, and a CommittedError if a hook fails after the commit. At the timeout, and in a
     * deadlock over databases, the work is rolled back at once; the AbortedError follows when the function has ended.
     */
    transaction<T>(resources: string[], work: (tx: Transaction) => Promise<T>, options?: TransactionOptions): Promise<T>;
    /**
     * Runs a function under a named lock, and returns what the function returns. The lock is renewed until the function
     * ends. Each transaction that the function begins checks the lock's token at its databases, and throws a LockLostError
     * if there is a newer holder. The databases need the tables of `gavel init fence`.
     *
     * Throws a LockHeldError if another holder keeps the lock, and a RefusedError if no coordinator grants it.
     */
    lock<T>(name: string, work: (lock: Lock) => Promise<T>, options?: LockOptions): Promise<T>;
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
    execute(statements: Statement[], options?: TransactionOptions & {
        key?: string;
        group?: boolean;
    }): Promise<Executed>;
    /**
     * Returns when a transaction is known to be committed. Throws an AbortedError or HeuristicError if it ended so, and an
     * InDoubtError if the time is over.
     */
    wait(id: string, { patience }?: {
        patience?: number | undefined;
    }): Promise<void>;
}
