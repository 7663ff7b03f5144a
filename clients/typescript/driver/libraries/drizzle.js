import { DrizzleQueryError, eq, sql } from "drizzle-orm";
import * as mysql from "drizzle-orm/mysql-core";
import { drizzle } from "drizzle-orm/node-postgres";
import { bigint, pgTable, text } from "drizzle-orm/pg-core";

import { classifier, isMysql, openPool, without } from "./common.js";

const acct = pgTable("acct", { id: text().primaryKey(), bal: bigint({ mode: "number" }) });
const mysqlAcct = mysql.mysqlTable("acct", { id: mysql.text().primaryKey(), bal: mysql.bigint({ mode: "number" }) });
const onMysql = async (pool) => (await import("drizzle-orm/mysql2")).drizzle(pool);

// Drizzle's `rollback` only throws, so the step of that name sends ROLLBACK.
export const library = {
  open: (url, max) => (isMysql(url) ? onMysql(openPool(url, max)) : drizzle(openPool(url, max), { schema: { acct } })),
  add(tx, id, amount) {
    const table = tx.dialect instanceof mysql.MySqlDialect ? mysqlAcct : acct;
    return tx.update(table).set({ bal: sql`${table.bal} + ${amount}` }).where(eq(table.id, id));
  },
  sql: (tx, text) => tx.execute(sql.raw(text)),
  nested: (tx, run) => tx.transaction(run),
  local: (db, run) => db.transaction(run),
  classify: classifier(DrizzleQueryError, ({ cause }) => cause.code === "23505"),
  refusals: {
    "too-old": without("session"),
    "other-driver": async (_, join) => join((await import("drizzle-orm/mysql-proxy")).drizzle(async () => ({ rows: [] }))),
    transaction: (db, join) => db.transaction((tx) => join(tx)),
  },
};
