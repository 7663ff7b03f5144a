// FOUND_ROWS() returns what it would return without gavel, or its statement fails. TestSampledMySQL runs this file with bank_a at
// MariaDB and bank_b at MySQL.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";

import { connect } from "@gavel-tx/client";

import { banks, openLibrary, urls } from "./bank.js";

const replaced = /would return the result of another statement/;
const [listed, calculated] = ["SELECT id FROM t", "SELECT SQL_CALC_FOUND_ROWS id FROM t LIMIT 1"];

// Each row has a borrower's query for three rows, a second borrower's statement, and whether the count remains at each bank.
const rows = /** @type {[string, string, boolean[]][]} */ ([
  [listed, "DELETE FROM t WHERE id = 1", [true, true]],
  [calculated, "DELETE FROM t WHERE id = 1", [true, true]],
  [listed, "DELETE t FROM t JOIN t AS u USING (id) WHERE id = 1", [false, false]],
  [listed, "DELETE FROM t USING t, t AS u WHERE t.id = 1 AND u.id = 1", [false, false]],
  [listed, "UPDATE t SET n = 1, m = 2 WHERE id = 1", [true, false]],
  [listed, "UPDATE t, t AS u SET t.n = 1 WHERE t.id = 1 AND u.id = 1", [false, false]],
  [calculated, "UPDATE t SET n = 1", [true, true]],
  [calculated, "DO 1", [true, false]],
  [calculated, "SET @n = (SELECT COUNT(*) FROM t)", [false, true]],
  [calculated, "SELECT 1", [false, false]],
]);

for (const [bank, resource] of banks.entries()) {
  test(`FOUND_ROWS() at ${resource} fails only if another borrower has changed it`, async (t) => {
    const { db, run } = await openLibrary(t, "pg", urls[bank]);
    const gavel = connect({ [resource]: db });
    t.after(() => gavel.close());
    const table = `counted_${randomUUID().slice(0, 8)}`;
    const rename = (text) => text.replace(/\bt\b/g, table);
    await run(`CREATE TABLE ${table} (id int PRIMARY KEY, n int, m int)`);
    for (const [query, other, remains] of rows) {
      await run(`REPLACE INTO ${table} (id) VALUES (1), (2), (3)`);
      const count = gavel.transaction([resource], async () => {
        const connection = await db.getConnection();
        await connection.query(rename(query)).then(() => run(rename(other)));
        return (await connection.query("SELECT FOUND_ROWS() AS n").finally(() => connection.release()))[0][0].n;
      });
      if (remains[bank]) assert.equal(await count, 3, other);
      else await assert.rejects(count, replaced, other);
    }
  });
}
