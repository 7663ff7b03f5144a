"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.State = void 0;
const branch_sql_js_1 = require("./branch-sql.js");
const errors_js_1 = require("./errors.js");
const failures_js_1 = require("./failures.js");
// How long a statement runs before the coordinator looks for a deadlock, in milliseconds.
const deadlockCheckDelay = 200;
/**
 * Whether a transaction takes work, and why not.
 *
 *     open ── the function ends ──▶ preparing ── the commit is asked for ──▶ sealed
 *
 * It can fail in the first two phases. The first failure counts, unless a later one is heuristic.
 */
class State {
    /** It is "" until the coordinator has begun the transaction. */
    id;
    isPart;
    isTest;
    isRegistered;
    /** The requests to other services that have no response yet. */
    pendingCalls = 0;
    /** Counts the finished requests for the barriers. In a part it starts at 1, for the caller's work. */
    foreignWork;
    /** A service's error response has failed the transaction. */
    isCallFailure = false;
    isolation;
    isIsolated;
    barriers = [];
    hasRetries;
    locks;
    scope = { running: true, startedAt: performance.now(), lent: new Map() };
    phase = "open";
    failure;
    databaseErrors = new failures_js_1.DatabaseErrors();
    /** The failure came from outside the function, so it is the outcome even if the function throws another error. */
    overridesThrown = false;
    #service;
    #timeout;
    #deadline;
    #timer;
    #onFailure;
    #racing = new Set();
    #onLockLoss = (error) => this.#interrupt(this.#copy(error));
    constructor(service, settings, onFailure) {
        const { timeout, isolation, isIsolated, locks, hasRetries } = settings;
        this.id = settings.partOf ?? "";
        this.isPart = settings.partOf !== undefined;
        this.foreignWork = Number(this.isPart);
        this.isTest = settings.isTest;
        this.isRegistered = settings.sources !== undefined;
        this.isIsolated = isIsolated;
        this.isolation = isolation;
        this.hasRetries = hasRetries;
        this.locks = locks;
        this.#service = service;
        this.#timeout = timeout;
        this.#onFailure = onFailure;
        this.#deadline = performance.now() + timeout;
        this.#timer = setTimeout(() => this.#expire(), timeout).unref();
        for (const lock of locks)
            lock.listeners.add(this.#onLockLoss);
    }
    /** Returns the milliseconds until the timeout, at least 1. */
    left() {
        return Math.max(Math.ceil(this.#deadline - performance.now()), 1);
    }
    /** After this, only the coordinator can fail the transaction. */
    seal() {
        this.phase = "sealed";
        clearTimeout(this.#timer);
        for (const lock of this.locks)
            lock.listeners.delete(this.#onLockLoss);
    }
    /** Fails the transaction after its timeout. The timer comes too late if the program has blocked the event loop. */
    expireIfLate() {
        if (performance.now() >= this.#deadline)
            this.#expire();
    }
    /** Throws if the transaction has failed. */
    check() {
        for (const { lost } of this.locks)
            if (lost)
                this.#onLockLoss(lost);
        const failure = this.copyFailure();
        if (failure)
            throw failure;
    }
    /** Returns the failure as a new object, because libraries change the errors that they get. */
    copyFailure() {
        return this.failure && this.#copy(this.failure);
    }
    /** Returns why a new statement cannot run, or undefined if it can. */
    refuseNewWork() {
        if (this.phase === "preparing") {
            // The work is not complete, so the rest must not commit.
            this.failAt("", new Error("a statement came after the end of the function; await all work within it"));
        }
        if (this.failure || this.phase === "open")
            return this.copyFailure();
        const refusal = new errors_js_1.RefusedError(`${(0, errors_js_1.nameOf)(this.id)} has ended, so the statement was not sent; await all work within its function`, { id: this.id });
        (0, errors_js_1.warn)("a statement came too late", refusal);
        return refusal;
    }
    /** Fails the transaction, and returns the failure that counts. */
    fail(error) {
        // A process that was paused may see a closed session before its timer.
        return performance.now() < this.#deadline ? this.#record(error) : this.#expire();
    }
    /** Records a database's error for the failure report. After a failure, further errors are only consequences. */
    recordError(resource, error) {
        if (!this.failure)
            this.databaseErrors.record(resource, error);
    }
    failAt(resource, cause) {
        if (resource && (0, errors_js_1.findServerError)(cause))
            this.recordError(resource, cause);
        if ((0, errors_js_1.sqlstate)(cause) === branch_sql_js_1.STATE_ENDED_IN_BLOCK)
            return this.failHeuristically(resource, cause);
        const error = (0, errors_js_1.abortedBy)(this.id, resource, cause);
        return error instanceof errors_js_1.LockLostError ? this.#interrupt(error) : this.fail(error);
    }
    /** Fails the transaction with advice, which is its outcome even if a library wraps the error of the statement. */
    failWithAdvice(advice) {
        return this.#interrupt(new TypeError(advice));
    }
    /** Fails the transaction to end a cycle of waits for pools. */
    failInPoolDeadlock(resource, reason) {
        this.#interrupt(new errors_js_1.AbortedError(`${(0, errors_js_1.nameOf)(this.id)} was rolled back: ${reason}; none of its changes remain`, {
            id: this.id, resource, reason: "ROLLED_BACK_BY_CLIENT", retryable: true, sqlstate: "40P01",
        }));
    }
    /** A TypeError stays what it is: the program is wrong. */
    failCall(resource, cause) {
        if (cause instanceof TypeError)
            return this.fail(cause);
        const failure = this.failAt(resource, cause);
        return cause instanceof errors_js_1.RefusedError ? cause : failure;
    }
    failHeuristically(resource, cause) {
        const error = new errors_js_1.HeuristicError(`a statement has ended the work at ${resource} before the end of the transaction: what was committed there ` +
            `remains, and the rest of ${(0, errors_js_1.nameOf)(this.id)} was rolled back`, { id: this.id, cause, outcome: "HEURISTIC_HAZARD" });
        this.#record(error);
        this.overridesThrown = true;
        return (this.failure = error);
    }
    /** Waits for a promise, and throws as soon as the transaction fails. */
    async race(promise) {
        let stop = () => undefined;
        const failed = new Promise((resolve) => this.#racing.add((stop = resolve)));
        try {
            if (this.failure)
                stop();
            await Promise.race([promise, failed]);
        }
        finally {
            this.#racing.delete(stop);
        }
        this.check();
        return await promise;
    }
    /** Waits for a statement. If that takes long, the coordinator may name the transaction as the victim of a deadlock. */
    async watch(resource, statement) {
        let waiting;
        const timer = setTimeout(() => {
            // The database finds the deadlocks of a transaction that has no other branch.
            if (!this.id)
                return;
            waiting = new AbortController();
            void this.#awaitDeadlock(resource, waiting.signal);
        }, deadlockCheckDelay).unref();
        try {
            return await statement;
        }
        finally {
            clearTimeout(timer);
            waiting?.abort();
        }
    }
    /** Passes the barrier of a branch, or fails the transaction and throws. */
    async awaitCommits(resource, branch) {
        this.check();
        const waiting = new AbortController();
        try {
            const refusal = await this.race(this.#service.awaitCommits(this.id, resource, branch, waiting.signal));
            if (refusal)
                throw performance.now() < this.#deadline ? this.#interrupt(refusal) : this.#expire();
        }
        catch (error) {
            waiting.abort();
            throw error;
        }
    }
    async #awaitDeadlock(resource, signal) {
        if (!(await this.#service.awaitDeadlock(this.id, resource, this.left(), signal)))
            return;
        this.#interrupt(new errors_js_1.AbortedError(`${(0, errors_js_1.nameOf)(this.id)} was rolled back to end a deadlock over several databases, while it waited at ${resource}; ` +
            "none of its changes remain", { id: this.id, resource, reason: "ROLLED_BACK_BY_CLIENT", sqlstate: "40P01", retryable: true }));
    }
    #expire() {
        return this.#interrupt(new errors_js_1.AbortedError(`${(0, errors_js_1.nameOf)(this.id)} was rolled back at its timeout of ${String(Math.round(this.#timeout))} ms; none of its ` +
            "changes remain", { id: this.id, reason: "TRANSACTION_EXPIRED" }));
    }
    #interrupt(error) {
        this.overridesThrown ||= !this.failure;
        return this.#record(error);
    }
    #record(error) {
        if (this.failure || this.phase === "sealed")
            return this.failure ?? error;
        this.failure = error;
        for (const stop of this.#racing)
            stop();
        this.#onFailure(error);
        return error;
    }
    #copy(error) {
        const about = { ...error, id: this.id, cause: error.cause };
        if (error instanceof errors_js_1.HeuristicError)
            return new errors_js_1.HeuristicError(error.message, { ...about, outcome: error.outcome });
        if (error instanceof errors_js_1.LockLostError)
            return new errors_js_1.LockLostError(error.message, about);
        return error instanceof errors_js_1.AbortedError ? new errors_js_1.AbortedError(error.message, about) : new TypeError(error.message);
    }
}
exports.State = State;
