"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.currentContext = currentContext;
exports.runWith = runWith;
exports.runIn = runIn;
exports.bindChannel = bindChannel;
exports.newBlockId = newBlockId;
exports.runInBlock = runInBlock;
exports.runCallback = runCallback;
exports.runOutside = runOutside;
const node_async_hooks_1 = require("node:async_hooks");
const node_diagnostics_channel_1 = require("node:diagnostics_channel");
const outside = { scopes: [], locks: [] };
const storage = new node_async_hooks_1.AsyncLocalStorage();
// Node.js holds a channel only weakly.
const boundChannels = new Set();
let lastBlockId = 0;
function currentContext() {
    return storage.getStore() ?? outside;
}
/** Runs a function in the current context, with some parts replaced. */
function runWith(changes, run) {
    return storage.run({ ...currentContext(), ...changes }, run);
}
/** Runs a function in a context that was saved earlier. */
function runIn(context, run) {
    return storage.run(context, run);
}
/**
 * Chooses the context of the work that a library announces on a diagnostics channel. Undefined means outside all transactions.
 * It has no effect before Node.js 18.19.
 */
function bindChannel(name, choose) {
    const bound = (0, node_diagnostics_channel_1.channel)(name);
    boundChannels.add(bound);
    bound.bindStore?.(storage, choose);
}
/** Returns an id for an inner transaction. It is greater than all earlier ids. */
function newBlockId() {
    return ++lastBlockId;
}
/** Runs a call on the handle of an inner transaction. Such a transaction may have no callback. */
function runInBlock(id, run) {
    const { blocks = [] } = currentContext();
    return id === undefined || blocks.includes(id) ? run() : runWith({ blocks: [id, ...blocks] }, run);
}
/** Runs the callback of a transaction. Inside another transaction, the callback gets an entry in `blocks`. */
function runCallback(changes, run) {
    const { ambient, blocks = [] } = currentContext();
    return runWith({ ...changes, blocks: ambient && [newBlockId(), ...blocks] }, run);
}
/** Runs a function outside all transactions and locks. */
function runOutside(run) {
    return storage.run(outside, run);
}
