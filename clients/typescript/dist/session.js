import { cancel } from "./cancel.js";
import { runOutside } from "./context.js";
import { warn } from "./errors.js";
import { queueOf } from "./pg.js";
import { endsWithin } from "./time.js";
// How long a statement may go on before the first cancel request, and before the last. Most end within the first.
const firstCancel = 50;
const lastCancel = 1600;
/** How long a server may take for a cancel request or a ROLLBACK, in milliseconds. */
export const grace = 5000;
/** One client of pg, as the server sees it: one query at a time, its answers, and the end of the connection. */
export class Session {
    /** The transaction status: I for none, T for open, E for failed. It may be unknown before the first query. */
    status;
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
        this.#pulse = client._pulseQueryQueue.bind(client);
        this.status = client.getTransactionStatus?.() ?? undefined;
        for (const query of queueOf(client))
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
                warn("a client of pg lost its connection", error);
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
        const queue = queueOf(this.#client);
        const first = queue.findIndex((query) => !this.#sent.has(query));
        return first < 0 ? [] : queue.splice(first);
    }
    /** Leaves a query to pg. It runs after the next `pulse`. */
    pass(query) {
        this.#sent.add(query);
        queueOf(this.#client).push(query);
    }
    pulse() {
        this.#pulse();
        if (this.#isIdle())
            this.#wake();
    }
    /** Waits until the server has answered all queries, or the connection is lost. */
    async idle() {
        if (!this.#isIdle())
            await new Promise((resolve) => this.#waiting.push(resolve));
    }
    /** Sends a query on the idle session, and waits for its last answer. */
    async send(query, rows = []) {
        const report = { tags: [], warnings: new Map(), rows };
        if (this.lost) {
            query.handleError(this.lost, this.#client.connection);
        }
        else {
            this.#report = report;
            this.pass(query);
            this.pulse();
            await this.idle();
            this.#report = undefined;
        }
        if (this.#lost)
            report.error ??= this.#lost;
        return report;
    }
    /** Sends statements in one message. The program's type parsers and query timeout do not apply to them. */
    run(...statements) {
        const rows = [];
        const ignore = () => undefined;
        const query = {
            submit: (connection) => {
                connection.query(statements.join("; "));
            },
            handleDataRow: ({ fields }) => rows.push(fields),
            handleRowDescription: ignore, handleCommandComplete: ignore, handleEmptyQuery: ignore,
            handleError: ignore, handleReadyForQuery: ignore,
        };
        return this.send(query, rows);
    }
    /** Ends the running statement, or else the connection. A request that arrives before its statement has no effect. */
    async interrupt() {
        try {
            for (let wait = firstCancel; !(await endsWithin(wait, this.idle())); wait *= 2) {
                if (wait > lastCancel)
                    throw new Error("the statement is still running, or a cursor is open");
                await cancel(this.#client, AbortSignal.timeout(grace));
            }
        }
        catch (error) {
            await this.close("a statement could not be cancelled", error);
        }
    }
    /** Closes the connection, so the server rolls back. Pools notice that before they lend it again. */
    async close(why, cause) {
        if (!this.lost)
            warn(`${why}, so its connection was closed`, cause);
        this.#lost ??= closed();
        const { stream } = this.#client.connection;
        const wasOpen = !stream.destroyed;
        this.#client.end(() => undefined);
        stream.destroy();
        this.#wake();
        if (wasOpen)
            await endsWithin(grace, this.#ended);
    }
    #observe(connection) {
        connection.prependListener("readyForQuery", ({ status }) => (this.status = status));
        connection.prependListener("commandComplete", ({ text }) => this.#report?.tags.push(text));
        connection.prependListener("errorMessage", (error) => {
            if (this.#report)
                this.#report.error ??= error;
        });
        connection.on("notice", ({ code = "", message = "" }) => {
            if (code.startsWith("01"))
                this.#report?.warnings.set(this.#report.tags.length, message);
        });
        // A socket keeps the context in which it was opened. Callbacks of later work must not inherit an ended transaction.
        const emit = connection.stream.emit.bind(connection.stream);
        connection.stream.emit = (...event) => runOutside(() => emit(...event));
    }
    #isIdle() {
        const client = this.#client;
        const isReady = client.readyForQuery === true && queueOf(client).length === 0 && !client._sentQueryQueue?.length;
        return isReady || this.#lost !== undefined;
    }
    #wake() {
        for (const resolve of this.#waiting.splice(0))
            resolve();
    }
}
function closed() {
    return new Error("the connection is closed");
}
