import { DrizzleQueryError, eq, sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import { bigint, pgTable, text } from "drizzle-orm/pg-core";

import { classifier, mysqlPool, openPool, without } from "./common.js";

const acct = pgTable("acct", { id: text().primaryKey(), bal: bigint({ mode: "number" }) });

// Drizzle's `rollback` only throws, so the step of that name sends ROLLBACK.
export const library = {
  open: (url, max) => drizzle(openPool(url, max), { schema: { acct } }),
  add: (tx, id, amount) => tx.update(acct).set({ bal: sql`${acct.bal} + ${amount}` }).where(eq(acct.id, id)),
  sql: (tx, text) => tx.execute(sql.raw(text)),
  nested: (tx, run) => tx.transaction(run),
  local: (db, run) => db.transaction(run),
  classify: classifier(DrizzleQueryError, ({ cause }) => cause.code === "23505"),
  refusals: {
    "too-old": without("session"),
    mysql: async (_, join) => join((await import("drizzle-orm/mysql2")).drizzle(await mysqlPool())),
    transaction: (db, join) => db.transaction((tx) => join(tx)),
  },
};
