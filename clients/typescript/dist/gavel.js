"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Gavel = void 0;
const attempt_js_1 = require("./attempt.js");
const context_js_1 = require("./context.js");
const coordinators_js_1 = require("./coordinators.js");
const errors_js_1 = require("./errors.js");
const locate_js_1 = require("./locate.js");
const lock_js_1 = require("./lock.js");
const service_js_1 = require("./service.js");
const sql_js_1 = require("./sql.js");
const time_js_1 = require("./time.js");
const transaction_js_1 = require("./transaction.js");
const isolations = ["read committed", "repeatable read", "serializable"];
// The first and the longest pause before a retry, in milliseconds.
const firstRetry = 20;
const maxRetry = 1000;
// The coordinator has the same default and limit.
const defaultTimeout = 30_000;
const maxTimeout = 86_400_000;
/** A client of one coordinator, or of several that share a log. */
class Gavel {
    #coordinators;
    #connectTimeout;
    #service;
    #plainCommit;
    #globalIsolation;
    constructor(options = {}) {
        const { url, tls, token, tokenProvider, connectTimeout = 10_000, patience = 60_000, pg, globalIsolation = "none" } = options;
        this.#plainCommit = options.plainCommit ?? false;
        needsBarriers(globalIsolation);
        this.#globalIsolation = globalIsolation;
        const urls = url ?? setting("GAVEL_URL") ?? "http://127.0.0.1:7441";
        this.#coordinators = new coordinators_js_1.Coordinators(typeof urls === "string" ? urls.split(",").map((u) => u.trim()) : urls, tls ?? setting("GAVEL_TLS"), tokenProvider ?? token ?? setting("GAVEL_TOKEN"));
        this.#connectTimeout = connectTimeout;
        this.#service = new service_js_1.Service(this.#coordinators, connectTimeout, patience);
        if (pg)
            (0, locate_js_1.watchClass)(pg.Client.prototype);
    }
    /** Returns prefetched transactions, and closes idle connections to the coordinators. */
    close() {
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
    async transaction(resources, work, options = {}) {
        const { timeout = defaultTimeout, label = "", isolation } = options;
        const isIsolated = needsBarriers(options.globalIsolation ?? this.#globalIsolation);
        if (isIsolated && isolation !== undefined && isolation !== "read committed") {
            throw new TypeError(`globalIsolation runs each branch at READ COMMITTED, and isolation is ${isolation}: remove that, or pass ` +
                'globalIsolation: "none"');
        }
        const { locks } = (0, context_js_1.currentContext)();
        const isPlain = this.#plainCommit && resources.length <= 1 && locks.length === 0 && !isIsolated;
        if (isPlain && !(timeout >= 0 && timeout <= maxTimeout)) {
            throw new TypeError(`timeout must be between 0 and ${String(maxTimeout)} (got ${String(timeout)})`);
        }
        return await retry(options, async () => {
            for (const { lost } of locks)
                if (lost)
                    throw lost;
            const begun = isPlain ? undefined : await this.#service.begin({ resources, label, timeout });
            const attempt = new attempt_js_1.Attempt(this.#service, begun, {
                timeout: begun?.timeout ?? (timeout || defaultTimeout), label, isolation, locks, isIsolated,
                hasRetries: Boolean(options.retries),
            });
            const tx = new transaction_js_1.Transaction(attempt);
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
    async lock(name, work, options = {}) {
        const { scopes, locks } = (0, context_js_1.currentContext)();
        if (scopes.some((scope) => scope.running)) {
            throw new TypeError("the lock would end before the transaction commits; begin the transaction within the lock");
        }
        if (locks.some((lock) => lock.name === name && !lock.lost))
            throw new TypeError(`lock ${name} is held by the caller`);
        const lease = await lock_js_1.LockLease.acquire(this.#coordinators, name, options, this.#connectTimeout);
        try {
            const held = [...locks.filter((lock) => lock.name !== name), lease];
            return await (0, context_js_1.runWith)({ locks: held }, () => work({ name, token: lease.token, signal: lease.signal }));
        }
        finally {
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
    async execute(statements, options = {}) {
        const { key, timeout = defaultTimeout, label = "", isolation, retries } = options;
        if (key !== undefined && retries)
            throw new TypeError("a key stands for one transaction, so it cannot have retries");
        if ((0, context_js_1.currentContext)().locks.length > 0) {
            throw new TypeError("execute cannot check the token of a lock; use transaction");
        }
        const hasSeveral = new Set(statements.map(({ resource }) => resource)).size > 1;
        if (needsBarriers(options.globalIsolation ?? this.#globalIsolation) && hasSeveral) {
            throw new TypeError('execute has no globalIsolation; use transaction, or pass globalIsolation: "none"');
        }
        const request = {
            statements: statements.map(sql_js_1.encode), timeout: (0, time_js_1.formatDuration)(timeout), label,
            isolation: isolation && `ISOLATION_${isolation.toUpperCase().replace(" ", "_")}`,
            ...(options.group ? { group: true } : {}), // An older coordinator refuses the field.
        };
        return retry(options, async () => (0, sql_js_1.decode)(await this.#service.execute(request, key, timeout)));
    }
    /**
     * Returns when a transaction is known to be committed. Throws an AbortedError or HeuristicError if it ended so, and an
     * InDoubtError if the time is over.
     */
    async wait(id, { patience } = {}) {
        if (this.#plainCommit && !id)
            throw new errors_js_1.InDoubtError("the coordinator does not know a plain commit; check the data", { id });
        await this.#service.wait(id, patience);
    }
}
exports.Gavel = Gavel;
/** Checks the options, and runs a transaction until it commits or must not run again. */
async function retry({ retries = 0, isolation }, run) {
    if (!Number.isInteger(retries) || retries < 0)
        throw new TypeError(`retries must be at least 0 (got ${String(retries)})`);
    if (isolation !== undefined && !isolations.includes(isolation)) {
        throw new TypeError(`isolation must be one of ${isolations.join(", ")} (got ${isolation})`);
    }
    for (let done = 0;; done++) {
        try {
            return await run();
        }
        catch (error) {
            if (done >= retries || !(0, errors_js_1.retryable)(error))
                throw error;
        }
        await (0, time_js_1.jitter)(Math.min(firstRetry * 2 ** done, maxRetry));
    }
}
/** Reports whether a level has barriers. Throws for one that cannot be given. */
function needsBarriers(level) {
    if (level === "read committed" || level === "none")
        return level !== "none";
    throw new TypeError(`globalIsolation must be one of "read committed" and "none" (got ${level}); snapshots over databases need the SDK for Go`);
}
/** Returns a variable of the environment, if it is not empty. */
function setting(name) {
    return process.env[name] === "" ? undefined : process.env[name];
}
