import { adaptDrizzle, isDrizzle } from "./drizzle.js";
import { adaptKnex, isKnex } from "./knex.js";
import { adaptKysely, isKysely } from "./kysely.js";
import { alreadyBegun } from "./lease.js";
import { checkOut, isPool, lendClient } from "./pg.js";
import { adaptPrisma, isPrisma } from "./prisma.js";
import { adaptSequelize, isSequelize } from "./sequelize.js";
import { adaptTypeOrm, isDataSource } from "./typeorm.js";
/**
 * Takes a connection from what the program has passed to `join`. Throws a TypeError at once for what cannot join. This
 * only chooses the adapter: the branch proves that the connection is one client of pg.
 */
export function adapt(source) {
    if (source instanceof Promise)
        throw new TypeError("a promise cannot join; await the connection first");
    if ((typeof source === "object" && source !== null) || typeof source === "function") {
        if (isPrisma(source))
            return adaptPrisma(source);
        if (isKnex(source))
            return adaptKnex(source);
        if (isKysely(source))
            return adaptKysely(source);
        if (isDrizzle(source))
            return adaptDrizzle(source);
        if (isDataSource(source))
            return adaptTypeOrm(source);
        if (isSequelize(source))
            return adaptSequelize(source);
        if ("afterCommit" in source && "sequelize" in source)
            throw alreadyBegun("Sequelize", "the instance of Sequelize");
        // The connections and pools of mysql, mysql2 and mariadb have this method.
        if ("escapeId" in source)
            throw new TypeError("MariaDB and MySQL cannot join; they need the SDK for Go");
        if (isPool(source))
            return checkOut(source);
        if (typeof source.query === "function")
            return lendClient(source);
    }
    throw new TypeError("join takes a pool or client of pg, or an instance of Knex, Kysely, Drizzle, TypeORM's DataSource, Sequelize or " +
        "PrismaClient. For another driver, use beginStatements and prepareStatements");
}
