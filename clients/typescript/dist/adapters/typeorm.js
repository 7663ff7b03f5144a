"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.isDataSource = isDataSource;
exports.adaptTypeOrm = adaptTypeOrm;
const node_async_hooks_1 = require("node:async_hooks");
const lease_js_1 = require("./lease.js");
// Subscribers may use the runner after the transaction, and the transaction's function may not.
const afterwards = new node_async_hooks_1.AsyncLocalStorage();
function isDataSource(source) {
    return source["@instanceof"] === Symbol.for("DataSource");
}
function adaptTypeOrm(source) {
    if (source.options.type !== "postgres")
        throw (0, lease_js_1.wrongDriver)("TypeORM", source.options.type, 'type: "postgres"');
    const runner = source.createQueryRunner();
    (0, lease_js_1.checkParts)("TypeORM", runner, "broadcaster", "transactionDepth", "isTransactionActive");
    return acquire(source, runner);
}
/** The program's runner gets the handle. A second runner holds the connection, so the program cannot release it. */
async function acquire(source, runner) {
    const holder = source.createQueryRunner();
    const broadcast = (event) => runner.broadcaster.broadcast(event);
    const broadcastAfterwards = (event) => async () => {
        const spare = source.createQueryRunner();
        runner.isTransactionActive = false;
        runner.transactionDepth = 0;
        try {
            await afterwards.run({ runner, spare }, broadcast, event);
        }
        finally {
            await spare.release();
        }
    };
    return {
        connection: await holder.connect(),
        isolation: source.options.isolationLevel,
        open: async (handle) => {
            runner.connect = async () => {
                const hook = afterwards.getStore();
                return hook?.runner === runner ? hook.spare.connect() : handle;
            };
            runner.isTransactionActive = true;
            await broadcast("BeforeTransactionStart");
            runner.transactionDepth = 1;
            await broadcast("AfterTransactionStart");
            return runner.manager;
        },
        beforeCommit: () => broadcast("BeforeTransactionCommit"),
        release: () => holder.release(),
        hooksAfter: ({ kind }) => {
            const events = {
                committed: ["AfterTransactionCommit"],
                "rolled back": runner.isTransactionActive ? ["BeforeTransactionRollback", "AfterTransactionRollback"] : [],
                unknown: [],
            };
            return [...events[kind].map(broadcastAfterwards), () => runner.release()];
        },
    };
}
