"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.locate = locate;
exports.takeProbe = takeProbe;
exports.watchClass = watchClass;
exports.listLoadedPrototypes = listLoadedPrototypes;
// Finds the client of pg behind a wrapper, or in the private fields of a library. A probe goes in at the top, and the
// client in whose queue it arrives is the one. The probe never reaches the server.
const node_crypto_1 = require("node:crypto");
const node_module_1 = require("node:module");
const node_path_1 = require("node:path");
const node_util_1 = require("node:util");
const pg_js_1 = require("./pg.js");
const time_js_1 = require("./time.js");
// How long the first probe waits for the second, in milliseconds. A pool may have to connect for it.
const probeTimeout = 1000;
const probes = new Map();
// Clients whose wrapper sends one statement at a time, so that wait is in vain.
const serialized = new WeakSet();
const watched = new WeakSet();
let isWatching = false;
/**
 * Calls `found` for each client that gets a probe. If the way to the client is synchronous, so is the first call. Two
 * probes at a time show a wrapper around a pool, which gives them to two clients. Returns no promise if the
 * connection is the client.
 */
function locate(connection, count, found) {
    if (node_util_1.types.isProxy(connection)) {
        watchClass(Object.getPrototypeOf(connection));
    }
    else if ((0, pg_js_1.isClient)(connection)) {
        found(connection);
        return undefined;
    }
    if (!isWatching)
        watchLoadedClasses();
    return probe(connection, count, found).then(async (hasArrived) => {
        if (!hasArrived && watchLoadedClasses())
            await probe(connection, count, found);
    });
}
/** Takes a probe from the end of a client's queue, if there is one. */
function takeProbe(client) {
    if (probes.size === 0 || !(0, pg_js_1.isClient)(client))
        return;
    const query = (0, pg_js_1.queueOf)(client).at(-1);
    if (typeof query?.text !== "string")
        return;
    for (const [mark, found] of probes) {
        // A tracer may have added a comment.
        if (!query.text.includes(mark))
            continue;
        (0, pg_js_1.queueOf)(client).pop();
        found(client, query);
    }
}
/** Has the clients of a class report probes, and reports whether the class is new. */
function watchClass(prototype) {
    const pulse = prototype?._pulseQueryQueue;
    if (typeof pulse !== "function" || watched.has(prototype))
        return false;
    watched.add(prototype);
    prototype._pulseQueryQueue = function () {
        takeProbe(this);
        pulse.call(this);
    };
    return (isWatching = true);
}
function watchLoadedClasses() {
    return listLoadedPrototypes("pg", "lib", "client.js").map(watchClass).includes(true);
}
/** A program may have loaded several copies of a class of pg, and this package may be unable to import any of them. */
function listLoadedPrototypes(...path) {
    const suffix = ["", ...path].join(node_path_1.sep);
    return Object.entries((0, node_module_1.createRequire)(process.execPath).cache)
        .filter(([file]) => file.endsWith(suffix))
        .map(([, module]) => (module?.exports).prototype);
}
async function probe(connection, count, found) {
    const mark = `/* gavel ${(0, node_crypto_1.randomUUID)()} */`;
    let arrived = 0;
    let complete = () => undefined;
    const completed = new Promise((resolve) => (complete = resolve));
    probes.set(mark, (client, query) => {
        if (++arrived === count || serialized.has(client))
            complete();
        if (count === 1)
            (0, pg_js_1.answerLocally)(query, client);
        else
            void (0, time_js_1.endsWithin)(probeTimeout, completed).then((isComplete) => {
                if (!isComplete)
                    serialized.add(client);
                (0, pg_js_1.answerLocally)(query, client);
            });
        found(client);
    });
    try {
        await Promise.all(Array.from({ length: count }, () => connection.query(mark)));
    }
    finally {
        probes.delete(mark);
    }
    return arrived > 0;
}
