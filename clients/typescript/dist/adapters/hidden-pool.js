"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.admitAtPool = admitAtPool;
exports.watchPoolClass = watchPoolClass;
// Kysely and Prisma keep their pool of pg private, and may create it at the first statement. So the request passes the gate
// within the pool's `connect`.
const context_js_1 = require("../context.js");
const locate_js_1 = require("../locate.js");
const pg_js_1 = require("./pg.js");
const watched = new WeakSet();
const knownLibraries = new WeakSet();
/** Runs a function that takes one connection from a library's private pool. */
function admitAtPool(library, admit, take) {
    if (!knownLibraries.has(library))
        (0, locate_js_1.listLoadedPrototypes)("pg-pool", "index.js").forEach(watchPoolClass);
    knownLibraries.add(library);
    return (0, context_js_1.runWith)({ admissions: [admit] }, take);
}
/** Makes the pools of a class wait for the admission in the context. Other calls pass through. */
function watchPoolClass(prototype) {
    const connect = prototype?.connect;
    if (typeof connect !== "function" || watched.has(prototype))
        return;
    watched.add(prototype);
    prototype.connect = function (...args) {
        // A new socket inherits the context, so only the first call may use the admission.
        const admit = args[0] === undefined ? (0, context_js_1.currentContext)().admissions?.pop() : undefined;
        return admit ? admit(this, (0, pg_js_1.sizeOf)(this)).then(() => connect.call(this)) : connect.apply(this, args);
    };
}
