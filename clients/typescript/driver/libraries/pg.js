import { between, classifyPg, mysqlPool, openPool } from "./common.js";

export const statements = {
  add: (client, id, amount) => client.query("UPDATE acct SET bal = bal + $1 WHERE id = $2", [amount, id]),
  sql: (client, text) => client.query(text),
  nested: (client, run) => between(client, ["SAVEPOINT s", "RELEASE s", "ROLLBACK TO s"], run),
  local: (client, run) => between(client, ["BEGIN", "COMMIT", "ROLLBACK"], run),
};

export const library = {
  ...statements,
  open: openPool,
  async local(pool, run) {
    const client = await pool.connect();
    await statements.local(client, run).finally(() => client.release());
  },
  classify: classifyPg,
  refusals: {
    "mysql": async (_, join) => join(await mysqlPool()),
    "wrapped-pool": (pool, join) => join({ query: (text, values) => pool.query(text, values) }),
    "address": (pool, join) => join(pool.options.connectionString),
    "promise": (pool, join) => join(Promise.resolve(pool)),
  },
};
