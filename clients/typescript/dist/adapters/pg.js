"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.lendClient = lendClient;
exports.checkOut = checkOut;
exports.sizeOf = sizeOf;
exports.isPool = isPool;
exports.routePool = routePool;
exports.borrowClient = borrowClient;
const node_async_hooks_1 = require("node:async_hooks");
const context_js_1 = require("../context.js");
const route_js_1 = require("./route.js");
/** Uses a client that the program has connected. */
function lendClient(client) {
    if ("native" in client)
        throw new TypeError("pg-native cannot join; use the Client or Pool of pg itself");
    return { connection: client, isLent: true, open: () => client };
}
/** Takes a client out of a pool until the end of the transaction. */
async function checkOut(pool, admit) {
    await admit(pool, sizeOf(pool));
    const client = await pool.connect();
    return {
        connection: client,
        open: (handle) => handle,
        release: (_, isBroken) => {
            client.release(isBroken);
        },
    };
}
/** Returns the maximum number of clients in a pool of pg. A wrapper may hide it. */
function sizeOf(pool) {
    return pool.options?.max;
}
function isPool(source) {
    return "totalCount" in source && "connect" in source;
}
/** `pool.query` calls `connect` too. */
function routePool(pool) {
    const install = () => {
        const connect = pool.connect.bind(pool);
        Object.assign(pool, {
            connect: (callback) => {
                const route = (0, route_js_1.findRoute)(pool);
                if (route)
                    return deliver(borrowClient(route), callback, () => undefined);
                if (!callback)
                    return connect().then((client) => (0, route_js_1.watchClient)(pool, client));
                // The pool would run the callback in the context of the code that has released a client.
                return connect(node_async_hooks_1.AsyncResource.bind((error, client, ...rest) => {
                    callback(error, client && (0, route_js_1.watchClient)(pool, client), ...rest);
                }));
            },
        });
    };
    return { key: pool, install };
}
/** Returns the branch's client in place of a client from the pool. */
async function borrowClient(route) {
    await route.join();
    const client = route.client();
    const block = new route_js_1.BlockInterceptor(route);
    const query = (config, ...rest) => {
        const done = block.intercept(typeof config === "string" ? config : (config.text ?? ""));
        if (!done)
            return (0, context_js_1.runInBlock)(block.id, () => client.query(config, ...rest));
        const callback = rest.find((argument) => typeof argument === "function");
        return deliver(done.then(() => ({ rows: [], fields: [], rowCount: null })), callback);
    };
    // Each `pool.query` listens for errors, which would exceed the limit of listeners. The branch reports a lost connection.
    const once = (event, listener) => (event === "error" ? client : client.once(event, listener));
    return Object.assign(Object.create(client), { query, once });
}
/** Returns the promise, or passes its result to a callback in the style of pg. */
function deliver(promise, callback, ...more) {
    if (!callback)
        return promise;
    promise.then((result) => queueMicrotask(() => callback(undefined, result, ...more)), (error) => queueMicrotask(() => callback(error, undefined, ...more)));
    return undefined;
}
