"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.LockLease = void 0;
const node_crypto_1 = require("node:crypto");
const errors_js_1 = require("./errors.js");
const service_js_1 = require("./service.js");
const time_js_1 = require("./time.js");
/**
 * A lock and its renewal. The lease counts from before its request was sent, and at the coordinator from after the
 * request arrived. So the lock is lost here first, unless the process is paused.
 */
class LockLease {
    name;
    token = 0n;
    log = "";
    /** Why the lock is no longer held. */
    lost;
    /** The resources whose databases have the token. */
    raised = new Set();
    listeners = new Set();
    #coordinators;
    #ttl;
    #session = (0, node_crypto_1.randomUUID)();
    #ended = new AbortController();
    #expiry;
    constructor(coordinators, name, ttl) {
        this.name = name;
        this.#coordinators = coordinators;
        this.#ttl = ttl;
    }
    static async acquire(coordinators, name, { ttl = 15_000, wait = 0, label = "" }, connectTimeout) {
        const lease = new LockLease(coordinators, name, ttl);
        try {
            await lease.#acquire(wait, label, connectTimeout);
        }
        catch (error) {
            const failure = (0, service_js_1.throwIfOutcome)(error);
            // A request without an answer may have been granted.
            if (failure.mayHaveEffect || lease.token)
                await lease.release();
            if (failure.reason !== "LOCK_HELD")
                throw (0, service_js_1.refusedError)(failure);
            throw new errors_js_1.LockHeldError(failure.message, { reason: failure.reason });
        }
        void lease.#keep();
        return lease;
    }
    get signal() {
        return this.#ended.signal;
    }
    async release() {
        this.#lose("its function has ended");
        try {
            await this.#coordinators.call("ReleaseLock", this.#identity(), service_js_1.notifyLimits);
        }
        catch (error) {
            (0, errors_js_1.warn)(`lock ${this.name} stays held until its lease ends`, error);
        }
    }
    async #acquire(wait, label, connectTimeout) {
        const end = performance.now() + wait;
        let sent = 0;
        const request = () => {
            sent = performance.now();
            const left = (0, time_js_1.formatDuration)(Math.max(end - sent, 0));
            return { name: this.name, session: this.#session, ttl: (0, time_js_1.formatDuration)(this.#ttl), wait: left, label };
        };
        const limit = wait + connectTimeout;
        const answer = await this.#coordinators.call("AcquireLock", request, { attempt: wait + service_js_1.responseMargin, start: limit, total: limit });
        this.token = BigInt(answer.lock?.token ?? 0);
        this.log = answer.lock?.logId ?? "";
        // A long wait uses the lease up, as it is counted here.
        if (performance.now() - sent > this.#ttl / 3)
            await this.#renew(connectTimeout);
        else
            this.#extend(sent, answer);
    }
    /** Only the coordinator's refusal or the end of the lease loses the lock. */
    async #keep() {
        while (await (0, time_js_1.pause)(this.#ttl / 3, this.signal)) {
            try {
                await this.#renew(this.#ttl);
            }
            catch (error) {
                if (error.reason === "LOCK_LOST")
                    this.#lose((0, errors_js_1.describe)(error));
            }
        }
    }
    async #renew(limit) {
        let sent = 0;
        const request = () => {
            sent = performance.now();
            return { ...this.#identity(), ttl: (0, time_js_1.formatDuration)(this.#ttl) };
        };
        // An attempt is short, because its answer may be lost with its coordinator.
        const limits = { attempt: this.#ttl / 6, start: limit, total: limit, signal: this.signal };
        const answer = await this.#coordinators.call("RenewLock", request, limits);
        if (!this.lost)
            this.#extend(sent, answer);
    }
    #extend(sent, { lock }) {
        clearTimeout(this.#expiry);
        // Clocks run at slightly different rates.
        const left = sent + 0.99 * ((0, time_js_1.parseDuration)(lock?.left) ?? 0) - performance.now();
        this.#expiry = setTimeout(() => {
            this.#lose("it could not be renewed before its lease ended");
        }, Math.max(left, 0)).unref();
    }
    #lose(why) {
        if (this.lost)
            return;
        clearTimeout(this.#expiry);
        const lost = (this.lost = new errors_js_1.LockLostError(`lock ${this.name} is no longer held: ${why}`, { reason: "LOCK_LOST" }));
        for (const listener of this.listeners)
            listener(lost);
        this.#ended.abort(lost);
    }
    #identity() {
        return { name: this.name, session: this.#session, token: String(this.token) };
    }
}
exports.LockLease = LockLease;
