"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Ambient = void 0;
const route_js_1 = require("./adapters/route.js");
const context_js_1 = require("./context.js");
const transaction_js_1 = require("./transaction.js");
/**
 * The transaction that the context carries. Inner blocks join it, and a failed inner block fails the whole transaction.
 * Savepoints would be unsafe here: concurrent blocks share a connection, so one rollback could undo the work of another.
 */
class Ambient {
    attempt;
    registry;
    isolation;
    tx;
    constructor(attempt, registry, isolation, tx = new transaction_js_1.Transaction(attempt)) {
        this.attempt = attempt;
        this.registry = registry;
        this.isolation = isolation;
        this.tx = tx;
    }
    static current() {
        return (0, context_js_1.currentContext)().ambient;
    }
    routeTo(key) {
        const resource = this.registry?.resources.get(key);
        if (resource === undefined)
            return undefined;
        const { attempt } = this;
        return {
            transaction: attempt,
            join: () => attempt.join(resource),
            client: () => attempt.joined(resource).client(),
            begin: async (isolation) => await this.begin(isolation),
            refuseUnjoined: () => this.refuseUnjoined(resource),
        };
    }
    /** Runs the function of an inner `Gavel.transaction`. */
    async runInner(work, isolation) {
        return await (0, route_js_1.runBlock)(await this.begin(isolation), () => (0, context_js_1.runCallback)({}, async () => await work(this.tx)));
    }
    /** Makes the transaction roll back, and returns its error. */
    fail(cause) {
        return this.attempt.state.failCall("", cause);
    }
    refuseUnjoined(resource) {
        const advice = `a statement at ${resource} would run outside the transaction, on a connection that was taken earlier; use ` +
            "the registered pool, or gavel.detached";
        this.fail(new TypeError(advice));
        // Libraries change the errors that they get.
        return new TypeError(advice);
    }
    begin(isolation) {
        const { attempt } = this;
        attempt.checkOpen();
        if (strictness(isolation) > strictness(this.isolation)) {
            throw this.fail(new TypeError(`an inner transaction cannot raise the isolation level to ${String(isolation)}; pass isolation to the outer transaction`));
        }
        const block = {
            commit: () => new Promise((resolve) => {
                attempt.checkOpen();
                attempt.openBlocks.delete(block);
                resolve();
            }),
            rollBack: (cause = attempt.statementError()) => {
                if (attempt.openBlocks.delete(block))
                    this.fail(new Error("an inner transaction has rolled back", { cause }));
                return Promise.resolve();
            },
        };
        attempt.openBlocks.add(block);
        return Promise.resolve(block);
    }
}
exports.Ambient = Ambient;
/** Orders the isolation levels, in the spelling of any library. */
function strictness(level = "") {
    return [/^repeatable/i, /^serializable/i].findIndex((pattern) => pattern.test(level));
}
