"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.adapt = adapt;
exports.routingOf = routingOf;
const drizzle_js_1 = require("./drizzle.js");
const knex_js_1 = require("./knex.js");
const kysely_js_1 = require("./kysely.js");
const lease_js_1 = require("./lease.js");
const pg_js_1 = require("./pg.js");
const prisma_js_1 = require("./prisma.js");
const sequelize_js_1 = require("./sequelize.js");
const typeorm_js_1 = require("./typeorm.js");
/**
 * Takes a connection from what the program has passed to `join`. Throws a TypeError at once for what cannot join. This
 * only chooses the adapter: the branch proves that the connection is one client of pg.
 */
function adapt(source, transaction, admit) {
    if (source instanceof Promise)
        throw new TypeError("a promise cannot join; await the connection first");
    if ((typeof source === "object" && source !== null) || typeof source === "function") {
        if ((0, prisma_js_1.isPrisma)(source))
            return (0, prisma_js_1.adaptPrisma)(source, admit);
        if ((0, knex_js_1.isKnex)(source))
            return (0, knex_js_1.adaptKnex)(source, admit);
        if ((0, kysely_js_1.isKysely)(source))
            return (0, kysely_js_1.adaptKysely)(source, admit);
        if ((0, drizzle_js_1.isDrizzle)(source))
            return (0, drizzle_js_1.adaptDrizzle)(source, admit);
        if ((0, typeorm_js_1.isDataSource)(source))
            return (0, typeorm_js_1.adaptTypeOrm)(source, transaction, admit);
        if ((0, sequelize_js_1.isSequelize)(source))
            return (0, sequelize_js_1.adaptSequelize)(source, admit);
        if ("afterCommit" in source && "sequelize" in source)
            throw (0, lease_js_1.alreadyBegun)("Sequelize", "the instance of Sequelize");
        // The connections and pools of mysql, mysql2 and mariadb have this method.
        if ("escapeId" in source)
            throw new TypeError("MariaDB and MySQL cannot join; they need the SDK for Go");
        if ((0, pg_js_1.isPool)(source))
            return (0, pg_js_1.checkOut)(source, admit);
        if (typeof source.query === "function")
            return (0, pg_js_1.lendClient)(source);
    }
    throw new TypeError("join takes a pool or client of pg, or an instance of Knex, Kysely, Drizzle, TypeORM's DataSource, Sequelize or " +
        "PrismaClient. For another driver, use beginStatements and prepareStatements");
}
/** Returns the routing for what the program has passed to `register`. */
function routingOf(source) {
    if (Object(source) === source) {
        if ((0, prisma_js_1.isPrisma)(source))
            return (0, prisma_js_1.routePrisma)(source);
        if ((0, knex_js_1.isKnex)(source))
            return (0, knex_js_1.routeKnex)(source);
        if ((0, kysely_js_1.isKysely)(source))
            return (0, kysely_js_1.routeKysely)(source);
        if ((0, drizzle_js_1.isDrizzle)(source))
            return (0, drizzle_js_1.routeDrizzle)(source);
        if ((0, typeorm_js_1.isDataSource)(source))
            return (0, typeorm_js_1.routeTypeOrm)(source);
        if ((0, sequelize_js_1.isSequelize)(source))
            return (0, sequelize_js_1.routeSequelize)(source);
        if ((0, pg_js_1.isPool)(source))
            return (0, pg_js_1.routePool)(source);
    }
    throw new TypeError("register takes a pool of pg, or an instance of Knex, Kysely, Drizzle, TypeORM's DataSource, Sequelize or PrismaClient. " +
        "Pass a single client to tx.join");
}
