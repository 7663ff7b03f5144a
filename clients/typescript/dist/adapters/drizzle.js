import { alreadyBegun, checkParts, wrongDriver } from "./lease.js";
import { checkOut, isPool, lendClient } from "./pg.js";
function kindOf(value) {
    return value.constructor?.[Symbol.for("drizzle:entityKind")];
}
export function isDrizzle(source) {
    return kindOf(source) !== undefined;
}
export function adaptDrizzle(db) {
    if (kindOf(db) === "NodePgTransaction")
        throw alreadyBegun("Drizzle", "the database");
    if (kindOf(db) !== "NodePgDatabase")
        throw wrongDriver("Drizzle", kindOf(db), "drizzle-orm/node-postgres");
    checkParts("Drizzle", db, "session");
    checkParts("Drizzle", db.session, "client", "logger", "transaction");
    const { client } = db.session;
    const open = (handle) => createTransaction(db.session, handle);
    return isPool(client) ? checkOut(client).then((lease) => ({ ...lease, open })) : { ...lendClient(client), open };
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
