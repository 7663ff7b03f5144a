"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.isPrisma = isPrisma;
exports.routePrisma = routePrisma;
exports.adaptPrisma = adaptPrisma;
const context_js_1 = require("../context.js");
const hidden_pool_js_1 = require("./hidden-pool.js");
const lease_js_1 = require("./lease.js");
const route_js_1 = require("./route.js");
// The transaction's timeout replaces Prisma's limits of 2 s for a connection and 5 s for the work.
const unlimited = { maxWait: 2 ** 31 - 1, timeout: 2 ** 31 - 1 };
function isPrisma(source) {
    return typeof source.$executeRawUnsafe === "function";
}
function checkPrisma(prisma) {
    if (!prisma.$connect)
        throw (0, lease_js_1.alreadyBegun)("Prisma", "the PrismaClient");
    (0, lease_js_1.checkParts)("Prisma", prisma, "_engineConfig");
    const adapter = prisma._engineConfig.adapter?.adapterName;
    if (adapter !== "@prisma/adapter-pg")
        throw (0, lease_js_1.wrongDriver)("Prisma", adapter ?? "no adapter", "@prisma/adapter-pg");
}
function routePrisma(prisma) {
    checkPrisma(prisma);
    (0, lease_js_1.checkParts)("Prisma", prisma, "_originalClient", "_requestHandler", "_createPrismaPromise");
    const root = prisma._originalClient;
    (0, lease_js_1.checkParts)("Prisma", root, "_transactionWithCallback", "_transactionWithArray", "_createItxClient");
    (0, lease_js_1.checkParts)("Prisma", root._requestHandler, "dataloader");
    const install = () => {
        const unjoined = trackUnjoined(root);
        // Below this method, Prisma batches the requests of different contexts.
        const send = root._requestHandler.request.bind(root._requestHandler);
        root._requestHandler.request = async (request) => {
            const [route, { transaction }] = [(0, route_js_1.findRoute)(root), request];
            if (route && transaction && unjoined.has(transaction))
                throw route.refuseUnjoined();
            return await send(route && !transaction ? { ...request, transaction: await transactionOf(route) } : request);
        };
        // A batch runs in the context of another request, and the check of savepoints needs each statement's own context.
        const { options } = root._requestHandler.dataloader;
        const { batchBy } = options;
        options.batchBy = (request) => (request.transaction?.kind === "itx" && (0, context_js_1.currentContext)().blocks ? undefined : batchBy(request));
        routeTransactions(root);
    };
    return { key: root, install };
}
/** Returns the set of Prisma's transactions that the program begins outside gavel's transactions. */
function trackUnjoined(root) {
    const [unjoined, create] = [new WeakSet(), root._createItxClient];
    root._createItxClient = function (transaction, ...rest) {
        if (this.$connect && !(0, context_js_1.currentContext)().isAcquiring && !(0, route_js_1.findRoute)(root))
            unjoined.add(transaction);
        return create.call(this, transaction, ...rest);
    };
    return unjoined;
}
/** A transaction client has no `$connect`, and keeps Prisma's own savepoints. */
function routeTransactions(root) {
    const { _transactionWithCallback: withCallback, _transactionWithArray: withArray } = root;
    root._transactionWithCallback = async function (call) {
        const route = this.$connect ? (0, route_js_1.findRoute)(root) : undefined;
        const callback = (0, route_js_1.markLocal)(call.callback);
        if (!route)
            return await withCallback.call(this, { ...call, callback });
        return await (0, route_js_1.runBlock)(await route.begin(call.options?.isolationLevel), async () => await callback(this._createItxClient(await transactionOf(route), "gavel", { stack: ["gavel"] })));
    };
    root._transactionWithArray = async function (call) {
        const route = (0, route_js_1.findRoute)(root);
        if (!route)
            return await withArray.call(this, call);
        return await (0, route_js_1.runBlock)(await route.begin(call.options?.isolationLevel), async () => {
            const results = [];
            for (const query of call.promises)
                results.push(await query);
            return results;
        });
    };
}
/** Returns Prisma's record of the branch's transaction. */
async function transactionOf(route) {
    return await (await route.join())._createPrismaPromise((transaction) => transaction);
}
function adaptPrisma(prisma, admit) {
    checkPrisma(prisma);
    return (0, hidden_pool_js_1.admitAtPool)(prisma._engineConfig, admit, () => begin(prisma));
}
/** Prisma has transactions only around a function, so that function waits for the outcome. */
function begin(prisma) {
    const rollback = new Error("the transaction is not committed");
    let tx;
    let end;
    let ended;
    let wrapped;
    const lease = {
        connection: { query: async (sql) => await tx.$executeRawUnsafe(sql) },
        isBegun: true,
        open: () => tx,
        // Prisma translates an error only in its own commit. That COMMIT gets the error from the guard, and is not sent.
        onCommitError: (error) => void (lease.commitError = error),
        wrapError: () => wrapped,
        release: async ({ kind }) => {
            end(kind === "committed" || lease.commitError !== undefined);
            await ended.catch((error) => {
                if (lease.commitError)
                    wrapped = error;
                else if (error !== rollback)
                    throw error;
            });
        },
    };
    return new Promise((resolve, reject) => {
        const hold = async (client) => {
            tx = client;
            resolve(lease);
            if (!(await new Promise((decide) => (end = decide))))
                throw rollback;
        };
        ended = (0, context_js_1.runWith)({ ending: lease }, () => prisma.$transaction(hold, unlimited));
        ended.catch(reject);
    });
}
