// A failed transaction must not leave a changed session in its pool. The contract's row "aftermath" has each kind of failure.
// This file has the forms of cleanup that the row lacks. It runs at PostgreSQL, and at MySQL and MariaDB.
import assert from "node:assert/strict";
import { test } from "node:test";

import { connect } from "@gavel-tx/client";

import { banks, fail, openLibrary, urls } from "./bank.js";
import { isMysql } from "./libraries/common.js";

const atMysql = isMysql(urls[0]);
const readSession = `SELECT ${atMysql ? "CONNECTION_ID()" : "pg_backend_pid()"} AS id`;
const conflict = "SELECT refuse('40001')";

/** Returns pools with one connection each. `keepsSessions` runs a failing function, and reports which pool has kept its session. */
async function openPools(t, name = "pg") {
  const sides = [await openLibrary(t, name, urls[0], 1), await openLibrary(t, name, urls[1], 1)];
  const [bank_a, bank_b] = sides.map(({ library, db }) => library.findSource?.(db) ?? db);
  const gavel = connect({ bank_a, bank_b });
  t.after(() => gavel.close());
  const listSessions = () => Promise.all(sides.map(async ({ run }) => /"id":"?(\d+)/.exec(JSON.stringify(await run(readSession)))?.[1]));
  const keepsSessions = async (work) => {
    const before = await listSessions();
    await assert.rejects(gavel.transaction(banks, () => listSessions().then(work)));
    return (await listSessions()).map((id, i) => id !== undefined && id === before[i]);
  };
  return { gavel, sides, keepsSessions };
}

for (const name of ["pg", "knex", "kysely", "drizzle", "typeorm", "sequelize"]) {
  test(`${name}: only a refused statement closes the connections`, async (t) => {
    const { sides: [{ library, db, run }], keepsSessions } = await openPools(t, name);
    const failInSavepoint = () => library.local(db, (handle) =>
      name === "kysely" ? library.sql(handle, conflict) : library.nested(handle, (inner) => library.sql(inner, conflict)));
    // On a busy machine, the function may end so late that the client closes the connections.
    for (let tries = 1; (await keepsSessions(failInSavepoint)).includes(false); tries++) assert.ok(tries < 10, "the sessions are closed");
    // The error of the first cleanup would skip a cleanup at the other database.
    assert.deepEqual(await keepsSessions(() => failInSavepoint().finally(() => run("SELECT 1"))), [false, false], "the sessions are reused");
  });
}

test("each form of skipped cleanup closes the connections", async (t) => {
  const { gavel, sides: [a, b], keepsSessions } = await openPools(t);
  const failInner = () => gavel.transaction([], fail);
  const forms = {
    "on a handle": async () => a.library.local(a.db, (handle) => failInner().finally(() => handle.query("SELECT 1"))),
    "in an inner transaction": () => failInner().finally(() => gavel.transaction([], () => b.run("SELECT 1"))),
    "after the error of a statement": () => a.run(conflict).finally(() => a.run("SELECT 1")),
    "that is queued": () => Promise.all([a.run(conflict), a.run("SELECT 1")].map((query) => query.catch(() => undefined))).then(fail),
    // The query needs the connection of the failed transaction, before the function has reached its cleanup.
    "much later": () => failInner().finally(() => gavel.detached(() => a.run("SELECT 1"))),
  };
  for (const [form, work] of Object.entries(forms)) assert.deepEqual(await keepsSessions(work), [false, false], `the sessions are reused after cleanup ${form}`);
});
