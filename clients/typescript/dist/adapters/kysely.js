"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.isKysely = isKysely;
exports.routeKysely = routeKysely;
exports.adaptKysely = adaptKysely;
const context_js_1 = require("../context.js");
const hidden_pool_js_1 = require("./hidden-pool.js");
const lease_js_1 = require("./lease.js");
const route_js_1 = require("./route.js");
// The methods that derive one executor from another.
const derivations = ["withConnectionProvider", "withPlugin", "withPlugins", "withPluginAtFront", "withoutPlugins"];
function isKysely(source) {
    return "isTransaction" in source && "selectFrom" in source;
}
function checkKysely(db) {
    if (db.isTransaction)
        throw (0, lease_js_1.alreadyBegun)("Kysely", "the instance of Kysely");
    (0, lease_js_1.checkParts)("Kysely", db, "startTransaction", "getExecutor");
    const { adapter } = db.getExecutor();
    if ((0, lease_js_1.isInstance)(adapter, "MysqlAdapter"))
        throw (0, lease_js_1.wrongDriver)("Kysely", "MysqlDialect", "PostgresDialect");
}
/** `withSchema` and `withPlugin` copy the executor, so the class is patched for all executors with the same adapter. */
function routeKysely(db) {
    checkKysely(db);
    const { adapter } = db.getExecutor();
    const install = () => {
        const prototype = Object.getPrototypeOf(db.getExecutor());
        // The executors that already have their connection.
        const pinned = new WeakSet();
        for (const method of derivations) {
            const derive = prototype[method];
            prototype[method] = function (argument) {
                const derived = derive.call(this, argument);
                if (method === "withConnectionProvider" || pinned.has(this))
                    pinned.add(derived);
                return derived;
            };
        }
        const { provideConnection } = prototype;
        // Whether the program has taken a connection outside a transaction.
        const isUnjoined = new WeakMap();
        prototype.provideConnection = function (use) {
            if (this.adapter !== adapter)
                return provideConnection.call(this, use);
            const route = (0, route_js_1.findRoute)(adapter);
            if (pinned.has(this)) {
                return provideConnection.call(this, (connection) => route && isUnjoined.get(connection) ? Promise.reject(route.refuseUnjoined()) : use(connection));
            }
            if (route)
                return borrowConnection(route).then((0, route_js_1.markLocal)(use));
            return provideConnection.call(this, (connection) => {
                isUnjoined.set(connection, !(0, context_js_1.currentContext)().isAcquiring);
                return (0, route_js_1.markLocal)(use)(connection);
            });
        };
    };
    return { key: adapter, install };
}
async function borrowConnection(route) {
    const executor = (await route.join()).getExecutor().withoutPlugins();
    const block = new route_js_1.BlockInterceptor(route);
    // Kysely sends BEGIN within the callback, whose id must be the greater one.
    block.id = (0, context_js_1.newBlockId)();
    return {
        executeQuery: (query) => block.intercept(query.sql)?.then(() => ({ rows: [] })) ?? (0, context_js_1.runInBlock)(block.id, () => executor.executeQuery(query)),
        streamQuery: (...args) => executor.stream(...args),
    };
}
function adaptKysely(db, admit) {
    checkKysely(db);
    return (0, hidden_pool_js_1.admitAtPool)(db.getExecutor().adapter, admit, () => begin(db));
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
