import { alreadyBegun, checkParts, isInstance, wrongDriver } from "./lease.js";
export function isKysely(source) {
    return "isTransaction" in source && "selectFrom" in source;
}
export function adaptKysely(db) {
    if (db.isTransaction)
        throw alreadyBegun("Kysely", "the instance of Kysely");
    checkParts("Kysely", db, "startTransaction", "getExecutor");
    const { adapter } = db.getExecutor();
    if (isInstance(adapter, "MysqlAdapter"))
        throw wrongDriver("Kysely", "MysqlDialect", "PostgresDialect");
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
