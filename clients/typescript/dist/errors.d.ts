/** What all errors of this package have in common. */
export declare class GavelError extends Error {
    /** The transaction, if it has an id. */
    readonly id: string | undefined;
    /** The reason for programs, such as PARTICIPANT_VOTED_NO: docs/reference/errors.md has all of them. */
    readonly reason: string;
    /** Whether the same work may succeed if it is done again, in a new transaction. */
    readonly retryable: boolean;
    constructor(message: string, about?: {
        id?: string;
        reason?: string;
        retryable?: boolean;
        cause?: unknown;
    });
}
/** The coordinator refused the call, or no coordinator could be reached. The call has changed nothing. */
export declare class RefusedError extends GavelError {
}
/** The transaction was rolled back. None of its changes remain. */
export declare class AbortedError extends GavelError {
    /** The resource that refused, and the error code of its database, or "". */
    readonly resource: string;
    readonly sqlstate: string;
    constructor(message: string, about: ConstructorParameters<typeof GavelError>[1] & {
        resource?: string;
        sqlstate?: string;
    });
}
/**
 * The outcome is not known yet: the transaction may have committed, or may still commit. Do not repeat the work. Call
 * `wait` with the id or, if there is a `key`, repeat `execute` with that key. After a plain commit the id is "": run
 * `waitSql`, and then check the data.
 */
export declare class InDoubtError extends GavelError {
    /** The idempotency key of an `execute`. */
    readonly key: string | undefined;
    /**
     * After a plain commit, a statement to run at its database, outside a transaction. Once it has succeeded, the data
     * shows the outcome. It waits for all open write transactions, and for synchronous standbys.
     */
    readonly waitSql: string | undefined;
    constructor(message: string, about: ConstructorParameters<typeof GavelError>[1] & {
        key?: string;
        waitSql?: string;
    });
}
/** A branch ended against the decision, or was lost. The databases may disagree: check the data, and repair it. */
export declare class HeuristicError extends GavelError {
    /** How the transaction ended, for example HEURISTIC_MIXED. */
    readonly outcome: string;
    constructor(message: string, about: ConstructorParameters<typeof GavelError>[1] & {
        outcome: string;
    });
}
/** The transaction is committed, and a hook of a library failed afterwards: that is the `cause`. Do not repeat the work. */
export declare class CommittedError extends GavelError {
}
/** Another holder has kept the lock for the whole wait. The function has not run. */
export declare class LockHeldError extends RefusedError {
}
/** The lock has, or may have, a newer holder. Nothing of a transaction with this error remains: acquire the lock again. */
export declare class LockLostError extends AbortedError {
}
/** The SQLSTATEs for a lock that has a newer holder, or a holder from another log, as after an adoption. */
export declare const lockLost: string[];
/** Returns the database's error code in an error of this package, of pg or of a library that joins, or "". */
export declare function sqlstate(error: unknown): string;
/**
 * Reports whether work that ended with this error may succeed if it is done again. It takes the errors of this package
 * and those of the database, such as a deadlock, also if a library has wrapped them.
 */
export declare function retryable(error: unknown): boolean;
/** Returns the outcome of a transaction that an error has ended. The resource may be "". */
export declare function abortedBy(id: string, resource: string, cause: unknown): AbortedError;
/** Gives an error the class and fields of a library's error. It keeps its message, and stays an AbortedError. */
export declare function reclassify(error: AbortedError, native: object): void;
/** Returns pg's error for a message of the server, from an error or its causes. */
export declare function findServerError(error: unknown): Error | undefined;
/** Names a transaction in a message. A transaction with a plain commit has no id. */
export declare function nameOf(id: string): string;
export declare function describe(error: unknown): string;
/** Reports an error that no call can throw, as a warning of the process. */
export declare function warn(what: string, cause: unknown): void;
/**
 * Reports whether work may succeed if it is done again, by the reason of its rollback and the database's code. The codes
 * are of a conflict with another transaction, a lock that was not free, and too many connections.
 */
export declare function isRetryable(reason: string, code: string): boolean;
