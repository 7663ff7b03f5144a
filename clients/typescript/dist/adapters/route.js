"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.fixtures = void 0;
exports.findRoute = findRoute;
exports.markLocal = markLocal;
exports.runBlock = runBlock;
exports.interceptBlocks = interceptBlocks;
// Routing sends the work on a registered pool or library to the transaction of the calling context.
const context_js_1 = require("../context.js");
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
/**
 * Returns a function that turns the BEGIN, COMMIT and ROLLBACK of one borrowed connection into an inner block. The function
 * returns undefined for a text that must be sent. The branch's guard stops any COMMIT that is not recognized here.
 */
function interceptBlocks(route) {
    let open;
    return (text) => {
        if (beginStatement.test(text))
            return (open ??= route.begin(strictLevel.exec(text)?.[0]));
        const [begun, end] = [open, endStatement.exec(text)];
        if (!begun || !end)
            return undefined;
        // Libraries send ROLLBACK after a failed COMMIT or BEGIN, whose error they have already received.
        const ended = end[1] ? begun.then((block) => block.commit()) : begun.then((block) => block.rollBack(), () => undefined);
        open = undefined;
        return ended.catch((error) => {
            open ??= begun;
            throw error;
        });
    };
}
