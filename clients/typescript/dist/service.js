"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Service = exports.notifyLimits = exports.responseMargin = void 0;
exports.throwIfOutcome = throwIfOutcome;
exports.refusedError = refusedError;
const node_crypto_1 = require("node:crypto");
const promises_1 = require("node:timers/promises");
const api_js_1 = require("./api.js");
const errors_js_1 = require("./errors.js");
const failures_js_1 = require("./failures.js");
const prefetch_js_1 = require("./prefetch.js");
const time_js_1 = require("./time.js");
// How long the coordinator may keep an answer back, until all databases have committed, in milliseconds.
const applyWait = 5000;
/** What an answer may take beyond the wait that its request allows, in milliseconds. */
exports.responseMargin = 5000;
/** How long a call may keep the program if a timeout at the coordinator has the same effect. */
exports.notifyLimits = { attempt: 2000, start: 2000, total: 2000 };
// The pause after a coordinator has refused to look for a deadlock.
const refusalPause = 1000;
/** The coordinator's calls for transactions. It turns their failures into outcomes. */
class Service {
    reporter;
    #coordinators;
    #connectTimeout;
    #patience;
    #prefetcher;
    constructor(coordinators, connectTimeout, patience) {
        this.#coordinators = coordinators;
        this.#connectTimeout = connectTimeout;
        this.#patience = patience;
        this.#prefetcher = new prefetch_js_1.Prefetcher(coordinators);
        this.reporter = new failures_js_1.FailureReporter(coordinators);
    }
    close() {
        void Promise.all([this.#prefetcher.clear(), this.reporter.close()]).then(() => this.#coordinators.close());
    }
    async begin(request) {
        // A transaction belongs to the caller that began it, and the next token may name another caller.
        const taken = this.#coordinators.hasTokenProvider ? undefined : this.#prefetcher.take(request);
        if (taken?.answer)
            return taken;
        const { resources, timeout, label } = request;
        const answer = await this.call("BeginTransaction", { resources, timeout: (0, time_js_1.formatDuration)(timeout), label });
        return { answer, timeout: (0, time_js_1.parseDuration)(answer.timeout) ?? timeout, nextBegin: taken?.nextBegin };
    }
    /** Runs a whole transaction. Without a key of the program, it has a new one. */
    async execute(request, key, timeout) {
        const idempotencyKey = key ?? (0, node_crypto_1.randomUUID)();
        // An answer that is not awaited is lost with its rows.
        const limits = { attempt: timeout + applyWait + exports.responseMargin, start: this.#connectTimeout, total: timeout + this.#patience };
        try {
            return await this.#coordinators.call("ExecuteTransaction", { ...request, idempotencyKey }, limits);
        }
        catch (error) {
            const failure = throwIfOutcome(error);
            if (failure.mayHaveEffect) {
                throw new errors_js_1.InDoubtError(`the outcome is unknown, and the transaction may have committed: ${failure.message}; repeat the call with ` +
                    `the key ${idempotencyKey}`, { key: idempotencyKey, reason: failure.reason, cause: failure.cause });
            }
            throw refusedError(failure, key === undefined ? "" : "; an earlier call with this key may have committed");
        }
    }
    /** Returns when a transaction is known to be committed, and throws any other outcome. */
    async wait(id, patience = this.#patience) {
        const end = performance.now() + patience;
        for (let delay = 20;; delay = Math.min(delay * 1.6, 1000)) {
            const left = Math.max(end - performance.now(), 0);
            const outcome = await this.#outcome(id, left);
            if (outcome === "COMMITTED")
                return;
            if (outcome === "FORGOTTEN" || performance.now() + delay > end) {
                throw inDoubtError(id, `the coordinator answered ${outcome}`, outcome);
            }
            await (0, promises_1.setTimeout)(delay);
        }
    }
    /** Returns an outcome that is not final, or COMMITTED, and throws the others. */
    async #outcome(id, left) {
        let answer;
        try {
            const limits = { attempt: Math.min(exports.responseMargin, left + 100), start: left, total: left };
            answer = await this.#coordinators.call("GetTransaction", { transactionId: id }, limits);
        }
        catch (error) {
            const failure = throwIfOutcome(error);
            throw failure.code === "invalid_argument" ? refusedError(failure) : inDoubtError(id, failure.message, failure.reason, failure);
        }
        const transaction = answer.transaction ?? { transactionId: id };
        const outcome = (transaction.outcome ?? "OUTCOME_UNKNOWN").replace("OUTCOME_", "");
        if (outcome === "ROLLED_BACK" || outcome.startsWith("HEURISTIC"))
            throw outcomeError(id, outcome, transaction);
        return outcome;
    }
    /** Makes a call that may be repeated, and decides nothing. */
    async call(method, request, hints) {
        const limit = this.#connectTimeout;
        // BeginTransaction does not wait, so a coordinator that is silent this long may be paused.
        const attempt = exports.responseMargin + (method === "BeginTransaction" && this.#coordinators.hasStandby ? 0 : limit);
        try {
            return await this.#coordinators.call(method, request, { attempt, start: limit, total: limit }, hints);
        }
        catch (error) {
            throw refusedError(throwIfOutcome(error));
        }
    }
    /**
     * Asks for the commit until the outcome is known, and returns the resources that have yet to commit. With `complete`, a
     * branch without a vote makes the transaction roll back.
     */
    async commit(id, votes, nextBegin, complete) {
        const { failures } = this.#coordinators;
        const begun = performance.now();
        const limits = { attempt: applyWait + exports.responseMargin, start: this.#patience, total: this.#patience };
        const request = { transactionId: id, votes, wait: (0, time_js_1.formatDuration)(applyWait), complete: complete || undefined };
        try {
            const { next, pendingResources = [] } = await this.#coordinators.call("CommitTransaction", request, limits, { nextBegin });
            if (nextBegin && (0, api_js_1.isBegun)(next))
                this.#prefetcher.add(nextBegin, { answer: next, sentAt: begun, failures });
            return pendingResources;
        }
        catch (error) {
            const failure = throwIfOutcome(error);
            if (!failure.isFinal)
                throw inDoubtError(id, failure.message, failure.reason, failure);
        }
        // This coordinator does not take the request. It may still know the outcome.
        await this.wait(id, Math.max(begun + this.#patience - performance.now(), 0));
        return [];
    }
    /** Rolls back, by votes if there are any. Returns the error if the coordinator knows of a heuristic outcome. */
    async rollBack(id, reason, votes) {
        try {
            await (votes.length > 0
                ? this.#coordinators.call("CommitTransaction", { transactionId: id, votes, complete: true }, exports.notifyLimits)
                : this.#coordinators.call("RollbackTransaction", { transactionId: id, reason }, exports.notifyLimits));
        }
        catch (error) {
            if (!(error instanceof api_js_1.CallError))
                throw error;
            const outcome = error.isOutcome ? outcomeOf(error) : undefined;
            if (outcome instanceof errors_js_1.HeuristicError)
                return outcome;
            if (!outcome)
                (0, errors_js_1.warn)(`the rollback of transaction ${id} is left to the coordinator's timeout`, error);
        }
        return undefined;
    }
    /** Passes the barrier of a branch, or announces calls with branch 0. Returns the outcome of the transaction if that is refused. */
    async awaitCommits(id, resource, branch, signal) {
        const limits = { attempt: applyWait + exports.responseMargin, start: this.#connectTimeout, total: this.#connectTimeout, signal };
        try {
            await this.#coordinators.call("AwaitCommits", { transactionId: id, ...(branch ? { branch } : { calls: true }) }, limits);
            return undefined;
        }
        catch (error) {
            if (!(error instanceof api_js_1.CallError))
                throw error;
            const { code, message, reason, metadata, isFinal, cause } = error;
            const why = code === "unimplemented" ? "the coordinator is too old for globalIsolation: update it" : message;
            return new errors_js_1.AbortedError(`transaction ${id} was rolled back: ${branch ? `a statement at ${resource}` : "a request"} was not sent: ${why}`, {
                id, reason, cause, resource: metadata.resource ?? resource, sqlstate: api_js_1.barrierRefusals.includes(reason) ? "40001" : "", retryable: !isFinal,
            });
        }
    }
    /** Reports whether a transaction that waits at a resource is the victim of a deadlock, until the signal is aborted. */
    async awaitDeadlock(id, resource, left, signal) {
        const limits = { attempt: left + exports.responseMargin, start: left, total: left, signal };
        do {
            try {
                await this.#coordinators.call("AwaitDeadlock", { wait: { transactionId: id, resource } }, limits);
                return !signal.aborted;
            }
            catch {
                // Without an answer, the timeout ends a deadlock.
            }
        } while (await (0, time_js_1.pause)(refusalPause, signal));
        return false;
    }
}
exports.Service = Service;
/** Returns a failure that leaves the outcome open, and throws the outcome that any other one tells. */
function throwIfOutcome(error) {
    if (!(error instanceof api_js_1.CallError))
        throw error;
    if (error.isOutcome)
        throw outcomeOf(error);
    return error;
}
function outcomeOf({ message, reason, metadata, cause }) {
    const id = metadata.transaction_id ?? "";
    if (reason === "HEURISTIC_OUTCOME")
        return new errors_js_1.HeuristicError(message, { id, cause, outcome: metadata.outcome ?? "" });
    return new errors_js_1.AbortedError(message, {
        id, reason, cause, retryable: metadata.retryable === "true", resource: metadata.resource ?? "",
        sqlstate: metadata.sqlstate ?? "",
    });
}
function refusedError(failure, more = "") {
    const text = failure.message.replace(/\.$/, "") + (failure.reason ? "" : "; nothing was changed");
    return new errors_js_1.RefusedError(text + more, { reason: failure.reason, retryable: !failure.isFinal, cause: failure.cause });
}
function inDoubtError(id, why, reason, failure) {
    const text = `the outcome of transaction ${id} is unknown, and it may have committed: ${why}`;
    return new errors_js_1.InDoubtError(text, { id, reason, cause: failure?.cause });
}
/** Returns the error for a transaction that has ended, and is not committed. */
function outcomeError(id, outcome, { reason, cause = "", sqlstate = "", resource = "" }) {
    if (outcome !== "ROLLED_BACK") {
        return new errors_js_1.HeuristicError(`transaction ${id}: ${reason ?? outcome}; the databases may disagree`, { id, outcome });
    }
    return new errors_js_1.AbortedError(`transaction ${id} was rolled back: ${reason ?? cause}; none of its changes remain`, {
        id, reason: cause, sqlstate, resource, retryable: (0, errors_js_1.isRetryable)(cause, sqlstate),
    });
}
