"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.SavepointTracker = exports.testSavepointPrefix = void 0;
exports.isWrite = isWrite;
const context_js_1 = require("./context.js");
const opening_js_1 = require("./opening.js");
const savepointTags = ["SAVEPOINT", "RELEASE", "ROLLBACK"];
const lastIdentifier = /"((?:[^"]|"")*)"$|[^\s"]+$/;
/** The savepoints of a test's transactions have this prefix. They stand for whole transactions. */
exports.testSavepointPrefix = "gavel_test_";
/**
 * Detects a rollback to a savepoint that has undone concurrent work. Inner transactions share their branch's connection, so a
 * savepoint of one also covers the statements of the others. Any statement counts, because a SELECT can write or lock.
 */
class SavepointTracker {
    #savepoints = [];
    // The inner transactions of each statement since the first open savepoint.
    #history = [];
    /** Records the statements of a query, in that query's context. Throws if the query has undone concurrent work. */
    record(tags, text) {
        const statements = tags.some((tag) => savepointTags.includes(tag)) ? [...(0, opening_js_1.split)(text)] : [];
        const { blocks = [] } = (0, context_js_1.currentContext)();
        for (const [i, tag] of tags.entries()) {
            if (this.#savepoints.length > 0)
                this.#history.push(blocks);
            if (savepointTags.includes(tag))
                this.#apply(tag, parseName(statements[i] ?? ""), blocks);
        }
    }
    #apply(tag, name, blocks) {
        const savepoints = this.#savepoints;
        if (tag === "SAVEPOINT") {
            savepoints.push({ name, owner: Math.max(0, ...blocks), setAt: (0, context_js_1.newBlockId)(), start: this.#history.length });
            return;
        }
        while (savepoints.length > 0 && savepoints.at(-1)?.name !== name)
            savepoints.pop();
        if (tag === "RELEASE")
            savepoints.pop();
        const savepoint = savepoints.at(-1);
        if (!savepoint)
            this.#history.length = 0;
        if (!savepoint || tag === "RELEASE")
            return;
        // This includes the ROLLBACK itself, which may have hit another transaction's savepoint of the same name.
        const undone = this.#history.splice(savepoint.start);
        if (name.startsWith(exports.testSavepointPrefix) || undone.every((senders) => isWithin(savepoint, senders)))
            return;
        throw new Error("a rollback to a savepoint has undone concurrent work; await an inner transaction with savepoints before other work");
    }
}
exports.SavepointTracker = SavepointTracker;
/** Reports whether a statement comes from the savepoint's owner, or from a transaction that the owner has begun since. */
function isWithin({ owner, setAt }, blocks) {
    return Math.max(0, ...blocks.filter((id) => id < setAt)) === owner;
}
function parseName(statement) {
    const match = lastIdentifier.exec(statement);
    return match?.[1] ?? match?.[0].toLowerCase() ?? "";
}
/** Reports whether a command tag shows a changed row. */
function isWrite(tag) {
    return /^(?:INSERT 0|UPDATE|DELETE|MERGE) [1-9]/.test(tag);
}
