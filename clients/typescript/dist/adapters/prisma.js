"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.isPrisma = isPrisma;
exports.adaptPrisma = adaptPrisma;
const context_js_1 = require("../context.js");
const lease_js_1 = require("./lease.js");
// The transaction's timeout replaces Prisma's limits of 2 s for a connection and 5 s for the work.
const unlimited = { maxWait: 2 ** 31 - 1, timeout: 2 ** 31 - 1 };
function isPrisma(source) {
    return typeof source.$executeRawUnsafe === "function";
}
function adaptPrisma(prisma) {
    if (!prisma.$connect)
        throw (0, lease_js_1.alreadyBegun)("Prisma", "the PrismaClient");
    (0, lease_js_1.checkParts)("Prisma", prisma, "_engineConfig");
    const adapter = prisma._engineConfig.adapter?.adapterName;
    if (adapter !== "@prisma/adapter-pg")
        throw (0, lease_js_1.wrongDriver)("Prisma", adapter ?? "no adapter", "@prisma/adapter-pg");
    return begin(prisma);
}
/** Prisma has transactions only around a function, so that function waits for the outcome. */
function begin(prisma) {
    const rollback = new Error("the transaction is not committed");
    let tx;
    let end;
    let ended;
    const lease = {
        connection: { query: async (sql) => await tx.$executeRawUnsafe(sql) },
        isBegun: true,
        open: () => tx,
        release: async ({ kind }) => {
            end(kind === "committed");
            await ended.catch((error) => {
                if (error !== rollback)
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
