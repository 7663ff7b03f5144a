"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.isKysely = isKysely;
exports.adaptKysely = adaptKysely;
const lease_js_1 = require("./lease.js");
function isKysely(source) {
    return "isTransaction" in source && "selectFrom" in source;
}
function adaptKysely(db) {
    if (db.isTransaction)
        throw (0, lease_js_1.alreadyBegun)("Kysely", "the instance of Kysely");
    (0, lease_js_1.checkParts)("Kysely", db, "startTransaction", "getExecutor");
    const { adapter } = db.getExecutor();
    if ((0, lease_js_1.isInstance)(adapter, "MysqlAdapter"))
        throw (0, lease_js_1.wrongDriver)("Kysely", "MysqlDialect", "PostgresDialect");
    return begin(db);
}
async function begin(db) {
    const trx = await db.startTransaction().execute();
    const isEnded = () => trx.isCommitted || trx.isRolledBack;
    const query = (sql) => 
    // This goes past the plugins, which expect a syntax tree.
    trx.getExecutor().provideConnection((connection) => connection.executeQuery({ sql, parameters: [] }));
    return {
        connection: { query },
        isBegun: true,
        open: () => trx,
        release: async ({ kind }, isBroken) => {
            if (isEnded())
                return;
            // Only a rollback releases the connection if its statement fails.
            await (kind === "committed" && !isBroken ? trx.commit() : trx.rollback()).execute();
        },
    };
}
