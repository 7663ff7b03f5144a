"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.isSequelize = isSequelize;
exports.adaptSequelize = adaptSequelize;
const time_js_1 = require("../time.js");
const lease_js_1 = require("./lease.js");
function isSequelize(source) {
    const { Sequelize: type } = source;
    return typeof type === "function" && source instanceof type;
}
function adaptSequelize(sequelize) {
    if (sequelize.getDialect() !== "postgres")
        throw (0, lease_js_1.wrongDriver)("Sequelize", sequelize.getDialect(), 'dialect: "postgres"');
    (0, lease_js_1.checkParts)("Sequelize", sequelize, "connectionManager");
    (0, lease_js_1.checkParts)("Sequelize", sequelize.Sequelize, "Transaction");
    const transaction = new sequelize.Sequelize.Transaction(sequelize, {});
    (0, lease_js_1.checkParts)("Sequelize", transaction, "_afterCommitHooks", "options");
    return acquire(sequelize, transaction);
}
async function acquire({ connectionManager: pool }, transaction) {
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
        hooksAfter: ({ kind }) => kind === "committed" ? transaction._afterCommitHooks.map((hook) => () => hook.call(transaction, transaction)) : [],
    };
}
