import { Kysely, MysqlDialect, PostgresDialect, sql } from "kysely";

import { classifyPg, isMysql, mysqlPool, openPool, without } from "./common.js";

const onMysql = (pool) => Object.assign(new Kysely({ dialect: new MysqlDialect({ pool }) }), { pool });

export const library = {
  open: (url, max) => (isMysql(url) ? onMysql(openPool(url, max).pool) : new Kysely({ dialect: new PostgresDialect({ pool: openPool(url, max) }) })),
  /** At MySQL, Kysely joins through its pool. */
  findSource: (db) => db.pool,
  add: (trx, id, amount) => trx.updateTable("acct").set((eb) => ({ bal: eb("bal", "+", amount) })).where("id", "=", id).execute(),
  sql: (trx, text) => sql.raw(text).execute(trx),
  commit: (trx) => trx.commit().execute(),
  rollback: (trx) => trx.rollback().execute(),
  async nested(trx, run) {
    const inner = await trx.savepoint("s").execute();
    try {
      await run(inner);
    } catch (error) {
      await inner.rollbackToSavepoint("s").execute();
      throw error;
    }
    await inner.releaseSavepoint("s").execute();
  },
  local: (db, run) => db.transaction().execute(run),
  classify: classifyPg,
  refusals: {
    "too-old": without("startTransaction"),
    "mysql-instance": (_, join) => join(new Kysely({ dialect: new MysqlDialect({ pool: mysqlPool }) })),
    transaction: (db, join) => db.transaction().execute((trx) => join(trx)),
  },
};
