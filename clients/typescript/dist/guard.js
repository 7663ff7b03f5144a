"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Guard = void 0;
const node_events_1 = require("node:events");
const context_js_1 = require("./context.js");
const locate_js_1 = require("./locate.js");
const pg_js_1 = require("./pg.js");
const session_js_1 = require("./session.js");
const time_js_1 = require("./time.js");
const guards = new WeakMap();
/**
 * Decides whose statement a client of pg gets. It stays with the client from its first join, because the statements of
 * an ended transaction can arrive at any later time.
 *
 * It sits at the client's queue, below `query`. There all forms of `query` look the same, and a tracer, a wrapper or a
 * bound copy of the method cannot get past it.
 */
class Guard {
    session;
    client;
    /** For a client of a registered pool: returns the error for a query that must not run without a branch. */
    checkUnjoined;
    #promises = new WeakMap();
    #owner;
    #lastArrival;
    #postponedRelease;
    // The branches in whose context a pool has lent the client again.
    #exempt = [];
    static of(client) {
        const guard = guards.get(client) ?? new Guard(client);
        guards.set(client, guard);
        return guard;
    }
    constructor(client) {
        this.client = client;
        this.session = new session_js_1.Session(client, (error) => {
            this.#owner?.lose(error);
            return this.#owner !== undefined;
        });
        client._pulseQueryQueue = () => {
            (0, locate_js_1.takeProbe)(client);
            for (const query of this.session.takeArrivals())
                this.#admit(query);
            this.session.pulse();
        };
        this.#rememberPromises();
        if (client.release)
            this.#watchPool(client.release);
    }
    /** Whether the client was given back to its pool while a branch had it. */
    get isReleased() {
        return this.#postponedRelease !== undefined;
    }
    /** Gives the client to a branch, and reports whether it was free. */
    attach(owner) {
        this.#owner ??= owner;
        return this.#owner === owner;
    }
    detach(owner) {
        if (this.#owner !== owner)
            return;
        const release = this.#postponedRelease;
        this.#owner = this.#postponedRelease = undefined;
        release?.();
    }
    /** Fails a query that was not sent. */
    refuse(query, error) {
        process.nextTick(() => {
            this.silence(query);
            query.handleError(error, this.client.connection);
        });
    }
    /** Keeps the error of a query from ending the process if the program does not wait for it. */
    silence(query) {
        const promise = this.#promises.get(query);
        if (promise)
            void (0, time_js_1.handled)(promise);
        if (query instanceof node_events_1.EventEmitter)
            query.on("error", () => undefined);
    }
    #admit(query) {
        this.#lastArrival = query;
        const context = (0, context_js_1.currentContext)();
        const owner = this.#senderOf(context) ?? this.#owner;
        if (!owner) {
            const refusal = this.checkUnjoined?.(query);
            if (refusal)
                this.refuse(query, refusal);
            else
                this.session.pass(query);
        }
        else if (owner.isEnding(context)) {
            if (context.ending?.commitError)
                this.refuse(query, context.ending.commitError);
            else
                (0, pg_js_1.answerLocally)(query, this.client);
        }
        else {
            const { callback } = query;
            const { scopes, locks, ambient, blocks, request, step } = context;
            // Statements that a callback sends belong to the same transaction.
            query.callback &&= (...results) => (0, context_js_1.runWith)({ scopes, locks, ambient, blocks, request, step }, () => callback?.apply(query, results));
            owner.accept(query);
        }
    }
    /** A handle is bound to its branch. The context counts only for a client that the program has lent. */
    #senderOf({ sender, scopes }) {
        if (sender?.guard === this)
            return sender;
        return scopes.map(({ lent }) => lent.get(this)).find((owner) => owner && !this.#exempt.includes(owner));
    }
    #rememberPromises() {
        const client = this.client;
        const own = Object.hasOwn(client, "query") ? client.query : undefined;
        client.query = (...args) => {
            // A tracer may patch the class later.
            const result = (own ?? Object.getPrototypeOf(client).query).apply(client, args);
            if (this.#lastArrival && result instanceof Promise)
                this.#promises.set(this.#lastArrival, result);
            this.#lastArrival = undefined;
            return result;
        };
    }
    /** A pool must not lend a client that is in a branch, and its next user must not inherit a transaction's context. */
    #watchPool(first) {
        const postpone = (release) => (...args) => {
            const run = () => {
                this.#exempt = [];
                (0, context_js_1.runOutside)(() => {
                    release.apply(this.client, args);
                });
            };
            if (this.#owner)
                this.#postponedRelease ??= run;
            else
                run();
        };
        let current = postpone(first);
        Object.defineProperty(this.client, "release", {
            configurable: true,
            get: () => current,
            set: (release) => {
                current = postpone(release);
                // The pool's callback runs in this context, whichever code has asked for the client.
                this.#exempt = (0, context_js_1.currentContext)().scopes.map(({ lent }) => lent.get(this));
            },
        });
    }
}
exports.Guard = Guard;
