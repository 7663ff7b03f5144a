import knex from "knex";

import { classifyPg, isMysql, parseMysqlUrl, without } from "./common.js";

export const library = {
  open(url, max) {
    if (!isMysql(url)) return knex({ client: "pg", connection: url, ...(max && { pool: { min: 0, max } }) });
    const { uri, options, setUp } = parseMysqlUrl(url);
    const afterCreate = (connection, done) => done(setUp(connection));
    return knex({ client: "mysql2", connection: { uri, ...options }, pool: { min: 0, max: max ?? 10, afterCreate } });
  },
  add: (trx, id, amount) => trx("acct").where({ id }).increment("bal", amount),
  sql: (trx, text) => trx.raw(text),
  commit: (trx) => trx.commit(),
  rollback: (trx) => trx.rollback(),
  nested: (trx, run) => trx.transaction(run),
  local: (db, run) => db.transaction(run),
  watch: (trx, signals) => trx.executionPromise.then(() => signals.push("commit"), () => signals.push("rollback")),
  classify: classifyPg,
  refusals: {
    "too-old": without("transactionProvider"),
    "other-driver": (_, join) => join(knex({ client: "mysql" })),
    "transaction": (db, join) => db.transaction((trx) => join(trx)),
    "wrapped-pool": async (db, join) => {
      // The pool has two connections afterwards, however long they take.
      await db.transaction(() => db.raw("SELECT 1"));
      await join({ query: (text) => db.raw(text) });
    },
  },
};
