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
// After this time without a failure, the earlier commits say nothing about the failure rate.
const quietPeriod = 60_000;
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
        this.#localCommits++;
    }
    record(failure, hasId) {
        const [key, now] = [describeFailure(failure), performance.now()];
        if (now - this.#lastFailure > quietPeriod)
            this.#localCommits = 0;
        this.#lastFailure = now;
        const { count = 0, begun = 0 } = this.#batch.get(key) ?? {};
        if (count > 0 || this.#batch.size < maxKeys)
            this.#batch.set(key, { ...failure, count: count + 1, begun: begun + Number(hasId) });
        this.#timer ??= setTimeout(() => void this.#flush(), batchDelay).unref();
    }
    /** Sends the pending failures, and keeps the process alive for a short time to do so. */
    close() {
        return new Promise((resolve) => {
            const limit = setTimeout(resolve, closeTimeout);
            void this.#flush().then(() => clearTimeout(limit)).then(resolve);
        });
    }
    #flush() {
        return (this.#sending = this.#sending.then(async () => {
            clearTimeout(this.#timer);
            this.#timer = undefined;
            if (this.#batch.size === 0)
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
