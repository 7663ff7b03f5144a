"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.FailureReporter = exports.DatabaseErrors = void 0;
exports.describeFailure = describeFailure;
// Reports the transactions that a database's error has ended. The coordinator cannot see their cause.
const node_util_1 = require("node:util");
const errors_js_1 = require("./errors.js");
// All times are milliseconds.
const batchDelay = 1000;
const reportTimeout = 2000;
const closeTimeout = 1000;
// Local commits are reported for this time after a failure, so the coordinator sees the recovery.
const recoveryPeriod = 60_000;
const maxKeys = 64;
const debug = (0, node_util_1.debuglog)("gavel");
/** Returns the reason for a rollback. The database's message may have the application's data. */
function describeFailure({ resource, sqlstate }) {
    return `${resource} failed ${sqlstate ? `with SQLSTATE ${sqlstate}` : "without a SQLSTATE"}`;
}
/** The errors of one transaction's databases. */
class DatabaseErrors {
    // For each resource: the first error since its last successful statement.
    #unrecovered = new Map();
    #bySqlstate = new Map();
    record(resource, error) {
        const failure = { resource, sqlstate: (0, errors_js_1.sqlstate)(error) };
        if (errors_js_1.lockLost.includes(failure.sqlstate))
            return;
        if (!this.#unrecovered.has(resource))
            this.#unrecovered.set(resource, failure);
        if (failure.sqlstate)
            this.#bySqlstate.set(failure.sqlstate, failure);
    }
    recordSuccess(resource) {
        this.#unrecovered.delete(resource);
    }
    /** Returns the failure that has ended the transaction. An error can leave the function through a savepoint. */
    findCause(thrown) {
        return [...this.#unrecovered.values()][0] ?? this.#bySqlstate.get((0, errors_js_1.sqlstate)(thrown));
    }
}
exports.DatabaseErrors = DatabaseErrors;
/** Sends each batch at most once. Neither its timer nor its request keeps the process alive. */
class FailureReporter {
    #coordinators;
    #batch = new Map();
    #localCommits = 0;
    #lastFailure = -Infinity;
    #timer;
    #sending = Promise.resolve();
    constructor(coordinators) {
        this.#coordinators = coordinators;
    }
    countLocalCommit() {
        if (performance.now() - this.#lastFailure >= recoveryPeriod)
            return;
        this.#localCommits++;
        this.#schedule();
    }
    record(failure, hasId) {
        const key = describeFailure(failure);
        this.#lastFailure = performance.now();
        const { count = 0, begun = 0 } = this.#batch.get(key) ?? {};
        if (count > 0 || this.#batch.size < maxKeys)
            this.#batch.set(key, { ...failure, count: count + 1, begun: begun + Number(hasId) });
        this.#schedule();
    }
    /** Sends the pending failures, and keeps the process alive for a short time to do so. */
    close() {
        return new Promise((resolve) => {
            const limit = setTimeout(resolve, closeTimeout);
            void this.#flush().then(() => clearTimeout(limit)).then(resolve);
        });
    }
    #schedule() {
        this.#timer ??= setTimeout(() => void this.#flush(), batchDelay).unref();
    }
    #flush() {
        return (this.#sending = this.#sending.then(async () => {
            clearTimeout(this.#timer);
            this.#timer = undefined;
            if (this.#batch.size === 0 && this.#localCommits === 0)
                return;
            const request = { failures: [...this.#batch.values()], localCommits: this.#localCommits };
            this.#batch.clear();
            this.#localCommits = 0;
            await this.#coordinators.notify("ReportFailures", request, reportTimeout).catch((error) => {
                debug("a failure report was dropped: %s", error);
            });
        }));
    }
}
exports.FailureReporter = FailureReporter;
