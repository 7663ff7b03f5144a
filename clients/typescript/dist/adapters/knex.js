"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.isKnex = isKnex;
exports.adaptKnex = adaptKnex;
const lease_js_1 = require("./lease.js");
function isKnex(source) {
    return typeof source === "function" && "transactionProvider" in source && "client" in source;
}
function adaptKnex(knex) {
    if (knex.isTransaction)
        throw (0, lease_js_1.alreadyBegun)("Knex", "the instance of Knex");
    if (knex.client.driverName !== "pg")
        throw (0, lease_js_1.wrongDriver)("Knex", knex.client.driverName, 'client: "pg"');
    return acquire(knex);
}
async function acquire(knex) {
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
