"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.SavepointTracker = void 0;
exports.isWrite = isWrite;
const context_js_1 = require("./context.js");
/**
 * Detects a rollback to a savepoint that has undone concurrent work. Inner transactions share their branch's connection, so a
 * savepoint of one also covers the statements of the others.
 */
class SavepointTracker {
    #writes = 0;
    // The value of #writes at the last savepoint of each inner transaction, plus that transaction's own writes since then.
    #expected;
    /** Records the command tags of a query, in that query's context. Throws if the query has undone concurrent work. */
    record(tags) {
        const { blocks = [] } = (0, context_js_1.currentContext)();
        const [innermost] = blocks;
        for (const tag of tags) {
            if (isWrite(tag))
                this.#countWrite(blocks);
            if (!innermost)
                continue;
            if (tag === "SAVEPOINT")
                (this.#expected ??= new WeakMap()).set(innermost, this.#writes);
            if (tag === "ROLLBACK" && (this.#expected?.get(innermost) ?? this.#writes) < this.#writes) {
                throw new Error("a rollback to a savepoint has undone concurrent work; await an inner transaction with savepoints before other work");
            }
        }
    }
    #countWrite(blocks) {
        this.#writes++;
        for (const block of blocks) {
            const expected = this.#expected?.get(block);
            if (expected !== undefined)
                this.#expected?.set(block, expected + 1);
        }
    }
}
exports.SavepointTracker = SavepointTracker;
/** Reports whether a command tag shows a changed row. */
function isWrite(tag) {
    return /^(?:INSERT 0|UPDATE|DELETE|MERGE) [1-9]/.test(tag);
}
