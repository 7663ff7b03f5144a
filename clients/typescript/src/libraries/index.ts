import type { Admit, Lease } from "../core/lease.js";
import type { Routing } from "../core/registry.js";
import { adaptDrizzle, isDrizzle, routeDrizzle } from "./drizzle.js";
import { alreadyBegun } from "./errors.js";
import { adaptKnex, isKnex, routeKnex } from "./knex.js";
import { adaptKysely, isKysely, routeKysely } from "./kysely.js";
import { findQueryBuilder, isMikroOrm, routeMikroOrm } from "./mikro-orm.js";
import { isMysql, mysql2 } from "./mysql2.js";
import { pg } from "./pg.js";
import { adaptPrisma, isPrisma, routePrisma } from "./prisma.js";
import { adaptSequelize, isSequelize, routeSequelize } from "./sequelize.js";
import { adaptTypeOrm, isDataSource, routeTypeOrm } from "./typeorm.js";

/**
 * Takes a connection from what the program has passed to `join`. Throws a TypeError at once for what cannot join. This
 * only chooses the adapter: the branch proves that the connection is one connection of the driver.
 */
export function leaseConnection(source: unknown, transaction: object, admit: Admit): Lease | Promise<Lease> {
  if (source instanceof Promise) throw new TypeError("a promise cannot join; await the connection first");
  if ((typeof source === "object" && source !== null) || typeof source === "function") {
    if (isPrisma(source)) return adaptPrisma(source, admit);
    if (isKnex(source)) return adaptKnex(source, admit);
    if (isKysely(source)) return adaptKysely(source, admit);
    if (isDrizzle(source)) return adaptDrizzle(source, admit);
    if (isDataSource(source)) return adaptTypeOrm(source, transaction, admit);
    if (isSequelize(source)) return adaptSequelize(source, admit);
    if (isMikroOrm(source)) return leaseConnection(findQueryBuilder(source), transaction, admit);
    if ("afterCommit" in source && "sequelize" in source) throw alreadyBegun("Sequelize", "the instance of Sequelize");
    if (isMysql(source)) return mysql2.isPool(source) ? mysql2.checkOut(source, admit) : mysql2.lendClient(source);
    if (pg.isPool(source)) return pg.checkOut(source, admit);
    if (typeof (source as { query?: unknown }).query === "function") return pg.lendClient(source);
  }
  throw new TypeError(
    "join takes a pool or client of pg, a pool of mysql2, or an instance of Knex, Kysely, Drizzle, TypeORM's DataSource, " +
      "Sequelize, MikroORM or PrismaClient. For another driver, use beginStatements and prepareStatements",
  );
}

/** Returns the routing for what the program has passed to `register`. */
export function findRouting(source: object): Routing {
  if (Object(source) === source) {
    if (isPrisma(source)) return routePrisma(source);
    if (isKnex(source)) return routeKnex(source);
    if (isKysely(source)) return routeKysely(source);
    if (isDrizzle(source)) return routeDrizzle(source);
    if (isDataSource(source)) return routeTypeOrm(source);
    if (isSequelize(source)) return routeSequelize(source);
    if (isMikroOrm(source)) return routeMikroOrm(source, findRouting);
    if (pg.isPool(source)) return pg.routePool(source);
    if (isMysql(source) && mysql2.isPool(source)) return mysql2.routePool(source);
  }
  throw new TypeError(
    "register takes a pool of pg or mysql2, or an instance of Knex, Kysely, Drizzle, TypeORM's DataSource, Sequelize, MikroORM or " +
      "PrismaClient. Pass a single client of pg to tx.join, and options as the second argument of connect",
  );
}
