import { Kysely, MysqlDialect, PostgresDialect, sql } from "kysely";

import { classifyPg, mysqlPool, openPool, without } from "./common.js";

export const library = {
  open: (url, max) => new Kysely({ dialect: new PostgresDialect({ pool: openPool(url, max) }) }),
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
    mysql: (_, join) => join(new Kysely({ dialect: new MysqlDialect({ pool: mysqlPool }) })),
    transaction: (db, join) => db.transaction().execute((trx) => join(trx)),
  },
};
