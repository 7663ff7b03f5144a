"use strict";
// Shows the coordinator that this process lives, and finds the calls whose connections are dead.
Object.defineProperty(exports, "__esModule", { value: true });
exports.KeepAlive = void 0;
const node_async_hooks_1 = require("node:async_hooks");
const node_crypto_1 = require("node:crypto");
const promises_1 = require("node:timers/promises");
const api_js_1 = require("./api.js");
const errors_js_1 = require("./errors.js");
const time_js_1 = require("./time.js");
// All times are milliseconds. The coordinator holds a call for `wait`.
const wait = "1s";
const overlapAfter = 500;
const timeout = 2000;
const pause = 250;
// The age at which the client asks about an attempt.
const overdueAge = 500;
// How long a transaction counts as open after a failed attempt to end it.
const retryPeriod = 5000;
const maxCalls = 1000;
// The calls must not inherit the trace or the transaction of the request that happens to start them.
const rootContext = new node_async_hooks_1.AsyncResource("gavel.KeepAlive");
/** Makes one KeepAlive call after another, unless the client is idle. It does not keep the process alive. */
class KeepAlive {
    id = (0, node_crypto_1.randomUUID)();
    #send;
    // The open transactions with their deadlines, and the attempts that may be abandoned.
    #deadlines = new Map();
    #attempts = new Set();
    // It is undefined if KeepAlive is not available.
    #route;
    #count = 0;
    // It is set by each Begin, and bridges the gaps between the transactions of a busy client.
    #wasUsed = false;
    #isRunning = false;
    #timer;
    constructor(send) {
        this.#send = send;
    }
    startAttempt(canAbandon) {
        const attempt = { number: String(this.#count++), started: performance.now() };
        if (canAbandon && this.#route) {
            this.#attempts.add(attempt);
            this.#scheduleCheck();
        }
        return attempt;
    }
    endAttempt(attempt, method, request) {
        this.#attempts.delete(attempt);
        const id = findEndedId(method, request);
        if (this.#deadlines.has(id))
            this.#deadlines.set(id, performance.now() + retryPeriod);
    }
    recordSuccess(route, method, request, answer) {
        this.#route = route;
        this.#deadlines.delete(findEndedId(method, request));
        const begun = method === "BeginTransaction" ? answer : answer.next;
        if (!route || !(0, api_js_1.isBegun)(begun))
            return;
        this.#deadlines.set(begun.transactionId, performance.now() + ((0, time_js_1.parseDuration)(begun.timeout) ?? 0));
        this.#wasUsed = true;
        this.#start();
    }
    #scheduleCheck() {
        if (this.#isRunning || this.#attempts.size === 0)
            return;
        this.#timer ??= setTimeout(() => {
            this.#timer = undefined;
            this.#start();
        }, pause).unref();
    }
    #start() {
        if (this.#isRunning)
            return;
        this.#isRunning = true;
        void rootContext.runInAsyncScope(() => this.#run());
    }
    async #run() {
        for (let failures = 0, overdue; this.#route && (overdue = this.#findWork());) {
            const route = this.#route;
            let absent = [];
            // Otherwise a kill between two calls would break no call. The first call has the same faults.
            const overlap = setTimeout(() => void (0, time_js_1.handled)(this.#send(route, { client: this.id, wait }, timeout)), overlapAfter).unref();
            try {
                const request = { client: this.id, wait, calls: overdue.map(({ number }) => number) };
                absent = (await this.#send(route, request, timeout)).absentCalls ?? [];
                failures = 0;
            }
            catch (error) {
                // The calls of the transactions report a lasting CallError.
                if (!(error instanceof api_js_1.CallError))
                    (0, errors_js_1.warn)("a KeepAlive call failed", error);
                else if (error.code === "unauthenticated")
                    route.authorization = undefined;
                // After one broken connection, the same coordinator must receive the next call in time.
                if (++failures > 1)
                    route.index++;
            }
            clearTimeout(overlap);
            this.#abandonAbsent(overdue, absent);
            if (absent.length > 0 || failures > 1)
                await (0, promises_1.setTimeout)(pause, undefined, { ref: false });
        }
        this.#isRunning = false;
        this.#scheduleCheck();
    }
    /** Returns the overdue attempts, or undefined if no call is needed. */
    #findWork() {
        const [now, wasUsed] = [performance.now(), this.#wasUsed];
        this.#wasUsed = false;
        for (const [id, deadline] of this.#deadlines) {
            if (!(deadline > now))
                this.#deadlines.delete(id);
        }
        const overdue = [...this.#attempts].filter(({ started }) => now - started >= overdueAge).slice(0, maxCalls);
        return wasUsed || this.#deadlines.size > 0 || overdue.length > 0 ? overdue : undefined;
    }
    /** Abandons an attempt at its second absence in a row. At the first, its response may be on the way. */
    #abandonAbsent(overdue, absent) {
        for (const attempt of overdue) {
            const wasAbsent = attempt.isAbsent;
            attempt.isAbsent = absent.includes(attempt.number);
            if (wasAbsent && attempt.isAbsent && this.#attempts.delete(attempt)) {
                attempt.isAbandoned = true;
                attempt.abandon?.();
            }
        }
    }
}
exports.KeepAlive = KeepAlive;
function findEndedId(method, request) {
    return method === "CommitTransaction" || method === "RollbackTransaction" ? request.transactionId : undefined;
}
