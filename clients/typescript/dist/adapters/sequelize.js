"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.isSequelize = isSequelize;
exports.routeSequelize = routeSequelize;
exports.adaptSequelize = adaptSequelize;
const context_js_1 = require("../context.js");
const time_js_1 = require("../time.js");
const lease_js_1 = require("./lease.js");
const route_js_1 = require("./route.js");
function isSequelize(source) {
    const { Sequelize: type } = source;
    return typeof type === "function" && source instanceof type;
}
function checkSequelize(sequelize) {
    if (sequelize.getDialect() !== "postgres")
        throw (0, lease_js_1.wrongDriver)("Sequelize", sequelize.getDialect(), 'dialect: "postgres"');
    (0, lease_js_1.checkParts)("Sequelize", sequelize, "connectionManager");
    (0, lease_js_1.checkParts)("Sequelize", sequelize.Sequelize, "Transaction");
}
function routeSequelize(sequelize) {
    checkSequelize(sequelize);
    const install = () => {
        const [query, transaction] = [sequelize.query.bind(sequelize), sequelize.transaction.bind(sequelize)];
        const pool = sequelize.connectionManager;
        const getConnection = pool.getConnection.bind(pool);
        pool.getConnection = async (options) => (0, route_js_1.watchClient)(sequelize, await getConnection(options));
        sequelize.query = async (sql, options) => {
            // The transaction of `useCLS` may belong to another database, or to the code around a separate transaction.
            const isExplicit = options?.transaction && options.transaction !== sequelize.Sequelize._cls?.get("transaction");
            const route = !isExplicit && (0, route_js_1.findRoute)(sequelize);
            return await query(sql, route ? { ...options, transaction: await route.join() } : options);
        };
        sequelize.transaction = (first, second) => {
            const [options, callback] = typeof first === "function" ? [undefined, first] : [first, second];
            const route = !options?.transaction && (0, route_js_1.findRoute)(sequelize);
            const run = callback && (0, route_js_1.markLocal)(callback);
            return route ? joinTransaction(sequelize, route, options, run) : transaction(options, run);
        };
    };
    return { key: sequelize, install };
}
/** The inner transaction shares the connection and the hooks of the branch's transaction. */
async function joinTransaction({ Sequelize }, route, options, run) {
    const [block, outer] = await Promise.all([route.begin(options?.isolationLevel), route.join()]);
    const inner = Object.create(outer);
    if (inner.connection)
        inner.connection = (0, route_js_1.bindToBlock)((0, context_js_1.newBlockId)(), inner.connection);
    inner.commit = () => block.commit();
    inner.rollback = () => block.rollBack();
    if (!run)
        return inner;
    return await (0, route_js_1.runBlock)(block, () => Sequelize._clsRun(() => {
        Sequelize._cls?.set("transaction", inner);
        return run(inner);
    }));
}
function adaptSequelize(sequelize, admit) {
    checkSequelize(sequelize);
    const transaction = new sequelize.Sequelize.Transaction(sequelize, {});
    (0, lease_js_1.checkParts)("Sequelize", transaction, "_afterCommitHooks", "options");
    return acquire(sequelize, transaction, admit);
}
async function acquire(sequelize, transaction, admit) {
    const pool = sequelize.connectionManager;
    await admit(pool, pool.config?.pool?.max);
    const connection = await pool.getConnection({ type: "write" });
    return {
        connection,
        isolation: transaction.options.isolationLevel ?? undefined,
        open: (handle, fail) => {
            transaction.connection = handle;
            // Sequelize's own methods release the connection, and run the hooks even if the COMMIT fails.
            const refuse = (method) => fail(new Error(`${method}() was called, but only the end of the function may commit; to roll back, throw`));
            transaction.commit = () => (0, time_js_1.handled)(Promise.reject(refuse("commit")));
            transaction.rollback = () => {
                refuse("rollback");
                return Promise.resolve();
            };
            return transaction;
        },
        release: ({ kind }) => {
            // After a rollback, the branch refuses statements, and its error says why.
            if (kind === "committed")
                transaction.finished = "commit";
            pool.releaseConnection(connection);
        },
        wrapError: (error) => new sequelize.dialect.Query(connection, sequelize, {}).formatError(error),
        hasHooks: () => transaction._afterCommitHooks.length > 0,
        hooksAfter: ({ kind }) => kind === "committed" ? transaction._afterCommitHooks.map((hook) => () => hook.call(transaction, transaction)) : [],
    };
}
