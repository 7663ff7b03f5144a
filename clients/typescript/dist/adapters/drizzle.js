"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.isDrizzle = isDrizzle;
exports.routeDrizzle = routeDrizzle;
exports.adaptDrizzle = adaptDrizzle;
const lease_js_1 = require("./lease.js");
const pg_js_1 = require("./pg.js");
const route_js_1 = require("./route.js");
function kindOf(value) {
    return value.constructor?.[Symbol.for("drizzle:entityKind")];
}
function isDrizzle(source) {
    return kindOf(source) !== undefined;
}
function checkDrizzle(db) {
    if (kindOf(db) === "PgDatabase")
        throw (0, lease_js_1.unsupportedVersion)("Drizzle", "NodePgDatabase");
    if (kindOf(db) === "NodePgTransaction")
        throw (0, lease_js_1.alreadyBegun)("Drizzle", "the database");
    if (kindOf(db) !== "NodePgDatabase")
        throw (0, lease_js_1.wrongDriver)("Drizzle", kindOf(db), "drizzle-orm/node-postgres");
    (0, lease_js_1.checkParts)("Drizzle", db, "session");
    (0, lease_js_1.checkParts)("Drizzle", db.session, "client", "logger", "transaction");
}
function routeDrizzle(db) {
    checkDrizzle(db);
    const { session } = db;
    if (!(0, pg_js_1.isPool)(session.client))
        throw new TypeError("Drizzle can be registered only with a pool; pass it to tx.join instead");
    const transaction = session.transaction.bind(session);
    // The adapter's own sessions inherit from this session, so the database gets the wrapper.
    Object.assign(db, { transaction: (run, config) => transaction((0, route_js_1.markLocal)(run), config) });
    return (0, pg_js_1.routePool)(session.client);
}
function adaptDrizzle(db, admit) {
    checkDrizzle(db);
    const { client } = db.session;
    const open = (handle) => createTransaction(db.session, handle);
    const wrapError = async (error) => {
        const failing = (await open({ query: () => Promise.reject(error) }));
        return await (0, lease_js_1.errorOf)(failing.execute("commit"));
    };
    const extend = (lease) => ({ ...lease, open, wrapError });
    return (0, pg_js_1.isPool)(client) ? (0, pg_js_1.checkOut)(client, admit).then(extend) : extend((0, pg_js_1.lendClient)(client));
}
/** Only `transaction` makes Drizzle's object, so it runs once on a client that sends nothing. The object stays usable. */
async function createTransaction(original, handle) {
    const session = Object.create(original);
    session.client = { query: () => Promise.resolve({ rows: [], rowCount: 0 }) };
    session.logger = { logQuery: () => undefined };
    const tx = await session.transaction((tx) => tx);
    if (tx.session !== session)
        throw (0, lease_js_1.unsupportedVersion)("Drizzle", "reusable session");
    session.client = handle;
    delete session.logger;
    return tx;
}
