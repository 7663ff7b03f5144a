// The bare driver: pg, or mysql2 at MySQL and MariaDB.
import { between, classifyPg, openPool } from "./common.js";

export const statements = {
  add: (client, id, amount) => client.execute
    ? client.execute("UPDATE acct SET bal = bal + ? WHERE id = ?", [amount, id])
    : client.query("UPDATE acct SET bal = bal + $1 WHERE id = $2", [amount, id]),
  sql: (client, text) => client.query(text),
  nested: (client, run) => between(client, ["SAVEPOINT s", "RELEASE SAVEPOINT s", "ROLLBACK TO s"], run),
  local: (client, run) => between(client, ["BEGIN", "COMMIT", "ROLLBACK"], run),
};

export const library = {
  ...statements,
  open: openPool,
  async local(pool, run) {
    const client = await (pool.getConnection?.() ?? pool.connect());
    await statements.local(client, run).finally(() => client.release());
  },
  classify: classifyPg,
  refusals: {
    "mysql-connection": (_, join) => join({ escapeId: String, query: String }),
    "wrapped-pool": (pool, join) => join({ query: (text, values) => pool.query(text, values) }),
    "address": (pool, join) => join(pool.options.connectionString),
    "promise": (pool, join) => join(Promise.resolve(pool)),
  },
};
