"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.BlockInterceptor = exports.fixtures = void 0;
exports.findRoute = findRoute;
exports.watchClient = watchClient;
exports.bindToBlock = bindToBlock;
exports.markLocal = markLocal;
exports.runBlock = runBlock;
// Routing sends the work on a registered pool or library to the transaction of the calling context.
const context_js_1 = require("../context.js");
const guard_js_1 = require("../guard.js");
const pg_js_1 = require("../pg.js");
/** The open fixtures of tests. They are not in the context, which reaches neither a test's body nor its HTTP server. */
exports.fixtures = new Set();
/** Returns the route for work on a registered pool, or undefined outside a transaction. */
function findRoute(key) {
    const { ambient, isAcquiring } = (0, context_js_1.currentContext)();
    if (isAcquiring)
        return undefined;
    if (ambient)
        return ambient.routeTo(key);
    return [...exports.fixtures].map((fixture) => fixture.routeTo(key)).find(Boolean);
}
/**
 * Makes a real client of a registered pool refuse the statements of a transaction that it has not joined. The program may
 * still end the client's own transaction.
 */
function watchClient(key, client) {
    if (!(0, pg_js_1.isClient)(client))
        return client;
    guard_js_1.Guard.of(client).checkUnjoined ??= (query) => {
        const route = findRoute(key);
        return route && !endStatement.test((0, pg_js_1.textOf)(query, client) ?? "") ? route.refuseUnjoined() : undefined;
    };
    return client;
}
/** Returns a view of a library's object, whose calls belong to an inner transaction. */
function bindToBlock(id, handle) {
    return new Proxy(handle, {
        get: (target, key) => {
            const value = Reflect.get(target, key);
            if (typeof value !== "function" || key === "constructor")
                return value;
            return (...args) => (0, context_js_1.runInBlock)(id, () => value.apply(target, args));
        },
    });
}
/** Wraps the callback of a library's own transaction, so `Gavel.transaction` can detect that outer transaction. */
function markLocal(callback) {
    return (...args) => {
        const local = { running: true };
        const end = () => void (local.running = false);
        let result;
        try {
            return (result = (0, context_js_1.runCallback)({ local }, () => callback(...args)));
        }
        finally {
            if (result instanceof Promise)
                result.then(end, end);
            else
                end();
        }
    };
}
/** Runs a function, and then commits the block or rolls it back. */
async function runBlock(block, work) {
    let result;
    try {
        result = await work();
    }
    catch (error) {
        await block.rollBack(error);
        throw error;
    }
    await block.commit();
    return result;
}
const beginStatement = /^\s*(?:BEGIN|START\s+TRANSACTION)\b[\w\s,]*(?:;\s*)?$/i;
const endStatement = /^\s*(?:(COMMIT|END)|ROLLBACK|ABORT)(?:\s+(?:WORK|TRANSACTION))?[\s;]*$/i;
const strictLevel = /SERIALIZABLE|REPEATABLE\s+READ/i;
/** Turns the BEGIN, COMMIT and ROLLBACK of one borrowed connection into an inner block. */
class BlockInterceptor {
    route;
    /** The block's id for `runInBlock`. */
    id;
    #open;
    constructor(route) {
        this.route = route;
    }
    /** Returns undefined for a text that must be sent. The branch's guard stops any COMMIT that is not recognized here. */
    intercept(text) {
        if (beginStatement.test(text)) {
            this.id ??= (0, context_js_1.newBlockId)();
            return (this.#open ??= this.route.begin(strictLevel.exec(text)?.[0]));
        }
        const [begun, end] = [this.#open, endStatement.exec(text)];
        if (!begun || !end)
            return undefined;
        // Libraries send ROLLBACK after a failed COMMIT or BEGIN, whose error they have already received.
        const ended = end[1] ? begun.then((block) => block.commit()) : begun.then((block) => block.rollBack(), () => undefined);
        this.#open = this.id = undefined;
        return ended.catch((error) => {
            this.#open ??= begun;
            throw error;
        });
    }
}
exports.BlockInterceptor = BlockInterceptor;
