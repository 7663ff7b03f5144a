import knex from "knex";

import { classifyPg, nowhere, without } from "./common.js";

export const library = {
  open: (connection, max) => knex({ client: "pg", connection, ...(max && { pool: { max } }) }),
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
    "mysql": (_, join) => join(knex({ client: "mysql2", connection: nowhere, pool: { min: 0 } })),
    "transaction": (db, join) => db.transaction((trx) => join(trx)),
    "wrapped-pool": async (db, join) => {
      // The pool has two connections afterwards, however long they take.
      await db.transaction(() => db.raw("SELECT 1"));
      await join({ query: (text) => db.raw(text) });
    },
  },
};
