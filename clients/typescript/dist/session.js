"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Session = exports.cleanupTimeout = void 0;
const branch_sql_js_1 = require("./branch-sql.js");
const cancel_js_1 = require("./cancel.js");
const context_js_1 = require("./context.js");
const errors_js_1 = require("./errors.js");
const pg_js_1 = require("./pg.js");
const plans_js_1 = require("./plans.js");
const statements_js_1 = require("./statements.js");
const time_js_1 = require("./time.js");
// How long a statement may go on before the first cancel request, and before the last. Most end within the first.
const firstCancel = 50;
const lastCancel = 1600;
/** How long a server may take for a cancel request or a ROLLBACK, in milliseconds. */
exports.cleanupTimeout = 5000;
const prefixResponses = ["closeComplete", "parseComplete", "bindComplete", "dataRow", "commandComplete"];
/** One client of pg, as the server sees it: one query at a time, its answers, and the end of the connection. */
class Session {
    /** The transaction status: I for none, T for open, E for failed. It may be unknown before the first query. */
    status;
    /** Whether SQL in this database can write elsewhere, once a branch has checked that. */
    callsOut;
    plans;
    #client;
    #pulse;
    #ended;
    #sent = new WeakSet();
    #lost;
    #report;
    #waiting = [];
    /** `onLoss` reports whether a transaction has taken note of the error. */
    constructor(client, onLoss) {
        this.#client = client;
        this.plans = new plans_js_1.PlanCache(client.connection);
        this.#pulse = client._pulseQueryQueue.bind(client);
        this.status = client.getTransactionStatus?.() ?? undefined;
        for (const query of (0, pg_js_1.queueOf)(client))
            this.#sent.add(query);
        this.#observe(client.connection);
        const lose = (error) => {
            const expected = this.#lost !== undefined;
            this.#lost ??= error;
            this.#wake();
            return expected || onLoss(error);
        };
        // A pool removes its listener from a client that is checked out, and an event without one ends the process.
        client.prependListener("error", (error) => {
            if (!lose(error) && client.listenerCount("error") === 1)
                (0, errors_js_1.warn)("a client of pg lost its connection", error);
        });
        this.#ended = new Promise((resolve) => client.once("end", resolve)).then(() => lose(closed()));
    }
    /** Why the connection is unusable, if it is. */
    get lost() {
        if (this.#client._ending || !this.#client._queryable)
            this.#lost ??= closed();
        return this.#lost;
    }
    /** Removes the queries from the client's queue that the program has added since the last call, and returns them. */
    takeArrivals() {
        const queue = (0, pg_js_1.queueOf)(this.#client);
        const first = queue.findIndex((query) => !this.#sent.has(query));
        return first < 0 ? [] : queue.splice(first);
    }
    /** Leaves a query to pg. It runs after the next `pulse`. */
    pass(query) {
        this.#sent.add(query);
        (0, pg_js_1.queueOf)(this.#client).push(query);
    }
    pulse() {
        this.#pulse();
        if (this.isIdle)
            this.#wake();
    }
    /** Waits until the server has answered all queries, or the connection is lost. */
    async idle() {
        if (!this.isIdle)
            await new Promise((resolve) => this.#waiting.push(resolve));
    }
    /**
     * Sends a query on the idle session, and waits for its last answer. If the query `canPipeline`, it may have a prefix:
     * statements that run first in the same round trip. After an error in the prefix, the server skips the query.
     */
    send(query, prefix = [], rows = []) {
        const report = { tags: [], warnings: new Map(), rows, prefixLeft: prefix.length };
        return new Promise((resolve) => {
            this.#waiting.push(() => {
                this.#report = undefined;
                if (this.#lost)
                    report.error ??= this.#lost;
                resolve(report);
            });
            if (this.lost) {
                query.handleError(this.lost, this.#client.connection);
                this.#wake();
                return;
            }
            if (prefix.length > 0)
                addPrefix(query, () => this.plans.encode(prefix));
            this.#report = report;
            this.pass(query);
            this.pulse();
        });
    }
    /** Sends statements in one round trip. The program's type parsers and query timeout do not apply to them. */
    run(...statements) {
        const rows = [];
        const ignore = () => undefined;
        const query = {
            submit: (connection) => {
                if (this.plans.isEnabled && statements.some((statement) => typeof statement !== "string")) {
                    connection.stream.cork();
                    connection.stream.write(this.plans.encode(statements));
                    connection.sync();
                    connection.stream.uncork();
                }
                else {
                    connection.query(statements.map(statements_js_1.inline).join("; "));
                }
            },
            handleDataRow: ({ fields }) => rows.push(fields),
            handleRowDescription: ignore, handleCommandComplete: ignore, handleEmptyQuery: ignore,
            handleError: ignore, handleReadyForQuery: ignore,
        };
        return this.send(query, [], rows);
    }
    /** Ends the running statement, or else the connection. A request that arrives before its statement has no effect. */
    async interrupt() {
        try {
            for (let wait = firstCancel; !(await (0, time_js_1.endsWithin)(wait, this.idle())); wait *= 2) {
                if (wait > lastCancel)
                    throw new Error("the statement is still running, or a cursor is open");
                await (0, cancel_js_1.cancel)(this.#client, AbortSignal.timeout(exports.cleanupTimeout));
            }
        }
        catch (error) {
            await this.close("a statement could not be cancelled", error);
        }
    }
    /** Closes the connection, so the server rolls back. Pools notice that before they lend it again. */
    async close(why, cause) {
        if (!this.lost)
            (0, errors_js_1.warn)(`${why}, so its connection was closed`, cause);
        this.#lost ??= closed();
        const { stream } = this.#client.connection;
        const wasOpen = !stream.destroyed;
        this.#client.end(() => undefined);
        stream.destroy();
        this.#wake();
        if (wasOpen)
            await (0, time_js_1.endsWithin)(exports.cleanupTimeout, this.#ended);
        // In older versions of pg, the program's own `end` would otherwise wait for an event that has passed.
        if (!("_ended" in this.#client))
            Object.assign(this.#client.connection, { _connecting: false });
    }
    #observe(connection) {
        connection.prependListener("readyForQuery", ({ status }) => (this.status = status));
        connection.prependListener("commandComplete", ({ text }) => this.#report?.tags.push(text));
        connection.prependListener("errorMessage", (error) => {
            if (this.#report)
                this.#report.error ??= error;
        });
        connection.on("notice", ({ code = "", message = "", routine }) => {
            if (code.startsWith("01"))
                this.#report?.warnings.set(this.#report.tags.length, message);
            if (this.#report && routine === branch_sql_js_1.STANDBY_WAIT_ROUTINE)
                this.#report.standbyWarning = message;
        });
        // pg would take the responses to a prefix for the responses to its query.
        const deliver = connection.emit.bind(connection);
        connection.emit = (event, ...message) => {
            if (!this.#report?.prefixLeft)
                return deliver(event, ...message);
            if (event === "commandComplete")
                this.#report.prefixLeft--;
            return prefixResponses.includes(event) || deliver(event, ...message);
        };
        // A socket keeps the context in which it was opened. Callbacks of later work must not inherit an ended transaction.
        const emit = connection.stream.emit.bind(connection.stream);
        connection.stream.emit = (...event) => (0, context_js_1.runOutside)(() => emit(...event));
    }
    get isIdle() {
        const client = this.#client;
        const isReady = client.readyForQuery === true && (0, pg_js_1.queueOf)(client).length === 0 && !client._sentQueryQueue?.length;
        return isReady || this.#lost !== undefined;
    }
    #wake() {
        for (const resolve of this.#waiting.splice(0))
            resolve();
    }
}
exports.Session = Session;
/** Makes a query send statements before its own messages, in the same write. */
function addPrefix(query, encodePrefix) {
    const submit = query.submit.bind(query);
    query.submit = (connection) => {
        query.submit = submit;
        connection.stream.cork();
        try {
            connection.stream.write(encodePrefix());
            const invalid = submit(connection);
            if (!invalid)
                return;
            // pg has sent nothing for the query, but the prefix needs its Sync.
            query.handleReadyForQuery = () => query.handleError(invalid, connection);
            connection.sync();
        }
        finally {
            connection.stream.uncork();
        }
    };
}
function closed() {
    return new Error("the connection is closed");
}
