"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.isDataSource = isDataSource;
exports.routeTypeOrm = routeTypeOrm;
exports.adaptTypeOrm = adaptTypeOrm;
const node_async_hooks_1 = require("node:async_hooks");
const context_js_1 = require("../context.js");
const lease_js_1 = require("./lease.js");
const pg_js_1 = require("./pg.js");
const route_js_1 = require("./route.js");
// Only subscribers may use the runner during its join, and with a spare connection after the transaction.
const subscriberContext = new node_async_hooks_1.AsyncLocalStorage();
// The runner of each transaction at a registered source. Subscribers keep state on it, so all events must have the same one.
const sharedRunners = new WeakMap();
const outcomeListeners = ["afterTransactionCommit", "beforeTransactionRollback", "afterTransactionRollback"];
function isDataSource(source) {
    return "createQueryRunner" in source && "driver" in source;
}
function checkTypeOrm(source) {
    (0, lease_js_1.checkParts)("TypeORM", source, "initialize");
    if (source.options.type !== "postgres")
        throw (0, lease_js_1.wrongDriver)("TypeORM", source.options.type, 'type: "postgres"');
}
/** Repositories, managers and query builders all get their runner from the source, also for a replica. */
function routeTypeOrm(source) {
    checkTypeOrm(source);
    const install = () => {
        const { manager, driver } = source;
        const [create, transaction] = [source.createQueryRunner.bind(source), manager.transaction.bind(manager)];
        sharedRunners.set(source, new WeakMap());
        source.createQueryRunner = (mode) => {
            const route = (0, route_js_1.findRoute)(source);
            return route ? borrowRunner(runnerOf(source, route.transaction, create), route) : create(mode);
        };
        // A callback has its block in the context, so it gets the shared runner's own manager.
        const mark = (run) => (0, route_js_1.markLocal)(({ queryRunner }) => run(queryRunner.manager));
        manager.transaction = (...args) => transaction(...args.map((arg) => (typeof arg === "function" ? mark(arg) : arg)));
        const obtain = driver.obtainMasterConnection.bind(driver);
        driver.obtainMasterConnection = async () => {
            const [client, release] = await obtain();
            return [(0, route_js_1.watchClient)(source, client), release];
        };
    };
    return { key: source, install };
}
function runnerOf(source, transaction, create) {
    const runners = sharedRunners.get(source);
    const runner = runners?.get(transaction) ?? create();
    runners?.set(transaction, runner);
    return runner;
}
/** Returns a view of the shared runner. The view cannot release the runner, and its transactions are inner blocks. */
function borrowRunner(runner, route) {
    const connect = async () => {
        // The join waits for the subscribers, so their queries must not wait for the join.
        if (subscriberContext.getStore()?.runner !== runner)
            await route.join();
        return route.client();
    };
    // TypeORM needs the runner before the branch has joined. The join replaces `connect`.
    if (!Object.hasOwn(runner, "connect"))
        Object.assign(runner, { connect, isTransactionActive: true, transactionDepth: 1 });
    const blocks = [];
    // A block stays open after a failed commit, because programs then call rollbackTransaction.
    const endBlock = async (method) => {
        const block = blocks.at(-1);
        if (!block)
            throw new TypeError("the query runner has not started a transaction");
        await block[method]();
        blocks.pop();
        overrides.isTransactionActive = blocks.length > 0;
    };
    let id;
    const overrides = {
        connect,
        get manager() {
            return id === undefined ? runner.manager : (0, route_js_1.bindToBlock)(id, runner.manager);
        },
        query(...args) {
            return (0, context_js_1.runInBlock)(id, () => runner.query.apply(this, args));
        },
        // After the transaction, the error of `connect` names the cure.
        isReleased: false,
        isTransactionActive: true,
        release: () => Promise.resolve(),
        startTransaction: async (isolation) => {
            id ??= (0, context_js_1.newBlockId)();
            blocks.push(await route.begin(isolation));
            overrides.isTransactionActive = true;
            await connect();
        },
        commitTransaction: () => endBlock("commit"),
        rollbackTransaction: () => endBlock("rollBack"),
    };
    return new Proxy(runner, { get: (target, key) => Reflect.get(Object.hasOwn(overrides, key) ? overrides : target, key) });
}
function adaptTypeOrm(source, transaction, admit) {
    checkTypeOrm(source);
    const runner = runnerOf(source, transaction, () => source.createQueryRunner());
    (0, lease_js_1.checkParts)("TypeORM", runner, "broadcaster", "transactionDepth", "isTransactionActive");
    return acquire(source, runner, admit);
}
/** The program's runner gets the handle. A second runner holds the connection, so the program cannot release it. */
async function acquire(source, runner, admit) {
    const { master } = source.driver;
    if (master)
        await admit(master, (0, pg_js_1.sizeOf)(master));
    const holder = source.createQueryRunner();
    const broadcast = (event) => runner.broadcaster.broadcast(event);
    const broadcastAfterwards = (event) => async () => {
        const spare = source.createQueryRunner();
        runner.isTransactionActive = false;
        runner.transactionDepth = 0;
        try {
            await subscriberContext.run({ runner, spare }, broadcast, event);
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
                const hook = subscriberContext.getStore();
                return hook?.runner === runner && hook.spare ? hook.spare.connect() : handle;
            };
            runner.isTransactionActive = true;
            await subscriberContext.run({ runner }, async () => {
                await broadcast("BeforeTransactionStart");
                runner.transactionDepth = 1;
                await broadcast("AfterTransactionStart");
            });
            return runner.manager;
        },
        beforeCommit: () => broadcast("BeforeTransactionCommit"),
        release: () => holder.release(),
        wrapError: async (error) => {
            const failing = (0, context_js_1.runWith)({ isAcquiring: true }, () => source.createQueryRunner());
            failing.connect = () => Promise.resolve({ query: () => Promise.reject(error) });
            return await (0, lease_js_1.errorOf)(failing.query("COMMIT"));
        },
        hasHooks: () => source.subscribers.some((subscriber) => outcomeListeners.some((name) => name in subscriber)),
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
