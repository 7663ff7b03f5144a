"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.isKnex = isKnex;
exports.routeKnex = routeKnex;
exports.adaptKnex = adaptKnex;
const lease_js_1 = require("./lease.js");
const pg_js_1 = require("./pg.js");
const route_js_1 = require("./route.js");
function isKnex(source) {
    return typeof source === "function" && "queryBuilder" in source && "client" in source;
}
function checkKnex(knex) {
    if (knex.isTransaction)
        throw (0, lease_js_1.alreadyBegun)("Knex", "the instance of Knex");
    if (knex.client.driverName !== "pg")
        throw (0, lease_js_1.wrongDriver)("Knex", knex.client.driverName, 'client: "pg"');
    (0, lease_js_1.checkParts)("Knex", knex, "transactionProvider");
}
/** `withUserParams` copies the client, so the class is patched for all clients with the same pool. */
function routeKnex(knex) {
    checkKnex(knex);
    const { client } = knex;
    const install = () => {
        const prototype = Object.getPrototypeOf(client);
        const { acquireConnection, transaction } = prototype;
        const isRegistered = ({ pool }) => pool !== undefined && pool === client.pool;
        prototype.acquireConnection = function () {
            if (!isRegistered(this))
                return acquireConnection.call(this);
            const route = (0, route_js_1.findRoute)(client);
            return route ? (0, pg_js_1.borrowClient)(route) : acquireConnection.call(this).then((connection) => (0, route_js_1.watchClient)(client, connection));
        };
        prototype.transaction = function (run, ...rest) {
            return transaction.call(this, isRegistered(this) ? (0, route_js_1.markLocal)(run) : run, ...rest);
        };
    };
    return { key: client, install };
}
function adaptKnex(knex, admit) {
    checkKnex(knex);
    return acquire(knex, admit);
}
async function acquire(knex, admit) {
    const { pool } = knex.client;
    if (pool)
        await admit(pool, pool.max);
    const connection = await knex.client.acquireConnection();
    let trx;
    // The BEGIN and the last COMMIT or ROLLBACK of Knex are not sent.
    let isSending = false;
    return {
        connection,
        open: async (handle) => {
            const send = handle.query.bind(handle);
            const query = (config, done) => {
                if (isSending)
                    return send(config, done);
                done(null, { rows: [] });
                return undefined;
            };
            trx = await knex.transaction({ connection: Object.create(handle, { query: { value: query } }) });
            isSending = true;
            return trx;
        },
        release: () => knex.client.releaseConnection(connection),
        hasHooks: () => true,
        // This settles `executionPromise`, which programs use as a hook.
        hooksAfter: (outcome) => [() => {
                if (!trx || trx.isCompleted())
                    return undefined;
                isSending = false;
                const ended = outcome.kind === "committed" ? trx.commit() : trx.rollback(outcome.error ?? new Error("rolled back"));
                isSending = true;
                return ended;
            }],
    };
}
