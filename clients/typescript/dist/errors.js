"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.lockLost = exports.LockLostError = exports.LockHeldError = exports.CommittedError = exports.HeuristicError = exports.InDoubtError = exports.AbortedError = exports.RefusedError = exports.GavelError = void 0;
exports.sqlstate = sqlstate;
exports.retryable = retryable;
exports.abortedBy = abortedBy;
exports.reclassify = reclassify;
exports.findServerError = findServerError;
exports.nameOf = nameOf;
exports.describe = describe;
exports.warn = warn;
exports.isRetryable = isRetryable;
// The AbortedErrors that have taken the prototype of a library's error.
const reclassified = new WeakSet();
/** What all errors of this package have in common. */
class GavelError extends Error {
    /** The transaction, if it has an id. */
    id;
    /** The reason for programs, such as PARTICIPANT_VOTED_NO: docs/reference/errors.md has all of them. */
    reason;
    /** Whether the same work may succeed if it is done again, in a new transaction. */
    retryable;
    constructor(message, about = {}) {
        super(message, about.cause === undefined ? {} : { cause: about.cause });
        this.name = new.target.name;
        this.id = about.id;
        this.reason = about.reason ?? "";
        this.retryable = about.retryable ?? false;
    }
    /** @internal */
    static [Symbol.hasInstance](value) {
        const subject = reclassified.has(value) ? Object.create(AbortedError.prototype) : value;
        return Function.prototype[Symbol.hasInstance].call(this, subject);
    }
}
exports.GavelError = GavelError;
/** The coordinator refused the call, or no coordinator could be reached. The call has changed nothing. */
class RefusedError extends GavelError {
}
exports.RefusedError = RefusedError;
/** The transaction was rolled back. None of its changes remain. */
class AbortedError extends GavelError {
    /** The resource that refused, and the error code of its database, or "". */
    resource;
    sqlstate;
    constructor(message, about) {
        super(message, about);
        this.resource = about.resource ?? "";
        this.sqlstate = about.sqlstate ?? "";
    }
}
exports.AbortedError = AbortedError;
/**
 * The outcome is not known yet: the transaction may have committed, or may still commit. Do not repeat the work. Call
 * `wait` with the id or, if there is a `key`, repeat `execute` with that key. After a plain commit the id is "": run
 * `waitSql`, and then check the data.
 */
class InDoubtError extends GavelError {
    /** The idempotency key of an `execute`. */
    key;
    /**
     * After a plain commit, a statement to run at its database, outside a transaction. Once it has succeeded, the data
     * shows the outcome. It waits for all open write transactions, and for synchronous standbys.
     */
    waitSql;
    constructor(message, about) {
        super(message, about);
        this.key = about.key;
        this.waitSql = about.waitSql;
    }
}
exports.InDoubtError = InDoubtError;
/** A branch ended against the decision, or was lost. The databases may disagree: check the data, and repair it. */
class HeuristicError extends GavelError {
    /** How the transaction ended, for example HEURISTIC_MIXED. */
    outcome;
    constructor(message, about) {
        super(message, { ...about, reason: "HEURISTIC_OUTCOME" });
        this.outcome = about.outcome;
    }
}
exports.HeuristicError = HeuristicError;
/** The transaction is committed, and a hook of a library failed afterwards: that is the `cause`. Do not repeat the work. */
class CommittedError extends GavelError {
}
exports.CommittedError = CommittedError;
/** Another holder has kept the lock for the whole wait. The function has not run. */
class LockHeldError extends RefusedError {
}
exports.LockHeldError = LockHeldError;
/** The lock has, or may have, a newer holder. Nothing of a transaction with this error remains: acquire the lock again. */
class LockLostError extends AbortedError {
}
exports.LockLostError = LockLostError;
/** The SQLSTATEs for a lock that has a newer holder, or a holder from another log, as after an adoption. */
exports.lockLost = ["LOCKL", "LOCKO"];
// How many wrappers around an error are opened. Causes can form a cycle.
const maxDepth = 8;
/** Returns the first error of this package or SQLSTATE in an error and its causes. */
function unwrap(error) {
    for (let depth = 0; typeof error === "object" && error !== null && depth < maxDepth; depth++) {
        if (error instanceof GavelError)
            return error;
        const { code, errno, cause, parent, clientVersion, meta, originalCode } = error;
        const found = originalCode ?? (errno === undefined && clientVersion === undefined ? code : undefined);
        if (typeof found === "string" && /^[0-9A-Z]{5}$/.test(found))
            return found;
        error = meta?.driverAdapterError ?? cause ?? parent;
    }
    return "";
}
/** Returns the database's error code in an error of this package, of pg or of a library that joins, or "". */
function sqlstate(error) {
    const found = unwrap(error);
    if (typeof found === "string")
        return found;
    return found instanceof AbortedError ? found.sqlstate : "";
}
/**
 * Reports whether work that ended with this error may succeed if it is done again. It takes the errors of this package
 * and those of the database, such as a deadlock, also if a library has wrapped them.
 */
function retryable(error) {
    const found = unwrap(error);
    return typeof found === "string" ? isRetryable("", found) : found.retryable;
}
/** Returns the outcome of a transaction that an error has ended. The resource may be "". */
function abortedBy(id, resource, cause) {
    const text = `${nameOf(id)} was rolled back${resource && ` because of ${resource}`}: ${describe(cause)}; none of its changes remain`;
    const about = { id, cause, resource, sqlstate: sqlstate(cause), retryable: retryable(cause) };
    if (exports.lockLost.includes(about.sqlstate))
        return new LockLostError(text, { ...about, reason: "LOCK_LOST" });
    return new AbortedError(text, { ...about, reason: cause instanceof GavelError ? cause.reason : "PARTICIPANT_VOTED_NO" });
}
/** Gives an error the class and fields of a library's error. It keeps its message, and stays an AbortedError. */
function reclassify(error, native) {
    const { message, stack } = error;
    Object.setPrototypeOf(Object.assign(error, native, { message, stack }), Object.getPrototypeOf(native));
    reclassified.add(error);
}
/** Returns pg's error for a message of the server, from an error or its causes. */
function findServerError(error) {
    for (let depth = 0; typeof error === "object" && error !== null && depth < maxDepth; depth++) {
        if ("severity" in error)
            return error;
        error = error.cause;
    }
    return undefined;
}
/** Names a transaction in a message. A transaction with a plain commit has no id. */
function nameOf(id) {
    return id ? `transaction ${id}` : "the transaction";
}
function describe(error) {
    return error instanceof Error ? error.message : String(error);
}
/** Reports an error that no call can throw, as a warning of the process. */
function warn(what, cause) {
    process.emitWarning(Object.assign(new Error(`${what}: ${describe(cause)}`, { cause }), { name: "GavelWarning" }));
}
// Why a coordinator rolls back although the work may succeed a moment later.
const retryableReasons = ["VOTE_UNKNOWN", "PRESUMED_ABORT", "COORDINATOR_SHUTDOWN", "PREPARE_TIMEOUT", "OVERLOADED"];
/**
 * Reports whether work may succeed if it is done again, by the reason of its rollback and the database's code. The codes
 * are of a conflict with another transaction, a lock that was not free, and too many connections.
 */
function isRetryable(reason, code) {
    return retryableReasons.includes(reason) || code.startsWith("40") || ["55P03", "53300"].includes(code);
}
