"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.isDrizzle = isDrizzle;
exports.adaptDrizzle = adaptDrizzle;
const lease_js_1 = require("./lease.js");
const pg_js_1 = require("./pg.js");
function kindOf(value) {
    return value.constructor?.[Symbol.for("drizzle:entityKind")];
}
function isDrizzle(source) {
    return kindOf(source) !== undefined;
}
function adaptDrizzle(db) {
    if (kindOf(db) === "NodePgTransaction")
        throw (0, lease_js_1.alreadyBegun)("Drizzle", "the database");
    if (kindOf(db) !== "NodePgDatabase")
        throw (0, lease_js_1.wrongDriver)("Drizzle", kindOf(db), "drizzle-orm/node-postgres");
    (0, lease_js_1.checkParts)("Drizzle", db, "session");
    (0, lease_js_1.checkParts)("Drizzle", db.session, "client", "logger", "transaction");
    const { client } = db.session;
    const open = (handle) => createTransaction(db.session, handle);
    return (0, pg_js_1.isPool)(client) ? (0, pg_js_1.checkOut)(client).then((lease) => ({ ...lease, open })) : { ...(0, pg_js_1.lendClient)(client), open };
}
/** Only `transaction` makes Drizzle's object, so it runs once on a client that sends nothing. The object stays usable. */
async function createTransaction(original, handle) {
    const session = Object.create(original);
    session.client = { query: () => Promise.resolve({ rows: [], rowCount: 0 }) };
    session.logger = { logQuery: () => undefined };
    const tx = await session.transaction((tx) => tx);
    if (tx.session !== session)
        throw new TypeError("this version of Drizzle cannot join; update gavel");
    session.client = handle;
    delete session.logger;
    return tx;
}
