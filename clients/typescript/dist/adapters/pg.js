"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.lendClient = lendClient;
exports.checkOut = checkOut;
exports.isPool = isPool;
/** Uses a client that the program has connected. */
function lendClient(client) {
    if ("native" in client)
        throw new TypeError("pg-native cannot join; use the Client or Pool of pg itself");
    return { connection: client, isLent: true, open: () => client };
}
/** Takes a client out of a pool until the end of the transaction. */
async function checkOut(pool) {
    const client = await pool.connect();
    return {
        connection: client,
        open: (handle) => handle,
        release: (_, isBroken) => {
            client.release(isBroken);
        },
    };
}
function isPool(source) {
    return "totalCount" in source && "connect" in source;
}
