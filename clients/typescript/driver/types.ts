// tsc checks that join returns the transaction type of each library. Nothing here runs.
import type { Gavel, Transaction, TransactionOptions } from "@gavel-tx/client";
import type { Prisma, PrismaClient } from "@prisma/client";
import type { NodePgDatabase } from "drizzle-orm/node-postgres";
import type { Knex } from "knex";
import type { ControlledTransaction, Kysely } from "kysely";
import type mysql from "mysql2";
import type mysqlPromise from "mysql2/promise";
import type pg from "pg";
import type { Sequelize, Transaction as SequelizeTransaction } from "sequelize";
import type { DataSource, EntityManager } from "typeorm";

interface Bank {
  acct: { id: string; bal: number };
}
type DrizzleTransaction = Parameters<Parameters<NodePgDatabase["transaction"]>[0]>[0];

/** Takes a value that has the type T, and is not `any` or `never`. */
declare function is<T>(): <V extends T>(value: V, ...vague: Vague<V>) => void;
type Vague<V> = 0 extends 1 & V ? [never] : [V] extends [never] ? [never] : [];

declare const tx: Transaction;
declare const sources: {
  pool: pg.Pool; client: pg.Client; knex: Knex; kysely: Kysely<Bank>; drizzle: NodePgDatabase; typeorm: DataSource;
  sequelize: Sequelize; prisma: PrismaClient; mysql: mysql.Pool; mysqlPromise: mysqlPromise.Pool;
};

is<number | null>()((await (await tx.join("a", sources.pool)).query("SELECT $1", [1])).rowCount);
is<pg.Client>()(await tx.join("a", sources.client));
is<mysql.PoolConnection>()(await tx.join("a", sources.mysql));
is<mysqlPromise.PoolConnection>()(await tx.join("a", sources.mysqlPromise));
is<Knex.Transaction>()(await tx.join("a", sources.knex));
is<ControlledTransaction<Bank>>()(await tx.join("a", sources.kysely));
is<DrizzleTransaction>()(await tx.join("a", sources.drizzle));
is<EntityManager>()(await tx.join("a", sources.typeorm));
is<SequelizeTransaction>()(await tx.join("a", sources.sequelize));
is<Prisma.TransactionClient>()(await tx.join("a", sources.prisma));
is<bigint>()((await (await tx.join("a", sources.prisma.$extends({}))).acct.findFirstOrThrow()).bal);

// @ts-expect-error The address of a database cannot join.
await tx.join("a", "postgres://bank");

// A transaction with an idempotency key may not run its function.
declare const gavel: Gavel;
declare const options: TransactionOptions;
const count = () => Promise.resolve(1);
const keyed = { retries: 1, idempotencyKey: "k" };
is<number>()(await gavel.transaction([], count, options));
is<number | undefined>()(await gavel.transaction([], count, keyed));
// @ts-expect-error The result may be undefined.
is<number>()(await gavel.transaction([], count, keyed));
