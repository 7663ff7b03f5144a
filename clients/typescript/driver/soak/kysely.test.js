// Kysely 0.29 can abort a query. TestKyselyCancellation runs this file with real servers.
import assert from "node:assert/strict";
import { test } from "node:test";

import { connect } from "@gavel-tx/client";

import { openPool } from "../libraries/common.js";

const { Kysely, PostgresDialect, sql } = await import(`${process.env.SOAK_MODULES}/kysely/dist/index.js`);

function openKysely(t, settings = {}) {
  const pool = openPool(process.env.BANK_A);
  const db = new Kysely({ dialect: new PostgresDialect({ pool, ...settings }) });
  t.after(() => db.destroy());
  return { db, pool };
}

test("the signal reaches the driver of each instance", async (t) => {
  const { signal } = new AbortController();
  const received = [];
  const onReserveConnection = (_, options) => received.push(options?.signal === signal);
  const [registered, other] = [1, 2].map(() => openKysely(t, { onReserveConnection }).db);
  connect({ bank_a: registered });
  for (const db of [registered, other]) await sql`SELECT 1`.execute(db, { signal });
  assert.deepEqual(received, [true, true]);
});

for (const source of ["db", "pool"]) {
  test(`a query in a transaction is cancelled, with a registered ${source}`, async (t) => {
    const [app, observer] = [openKysely(t), openKysely(t).db];
    const gavel = connect({ bank_a: app[source] });
    const [abort, reason] = [new AbortController(), new Error("the user has left")];
    await gavel.transaction(["bank_a"], () => app.db.transaction().execute((trx) => sql`SELECT 1`.execute(trx)));
    await assert.rejects(gavel.transaction(["bank_a"], async () => {
      const [{ pid }] = (await sql`SELECT pg_backend_pid() AS pid`.execute(app.db)).rows;
      const sleeping = sql`SELECT pg_sleep(3600)`.execute(app.db, { signal: abort.signal, inflightQueryAbortStrategy: "cancel query" });
      const findSleeper = sql`SELECT FROM pg_stat_activity WHERE pid = ${pid} AND wait_event = 'PgSleep'`;
      while ((await Promise.race([sleeping, findSleeper.execute(observer)])).rows.length === 0);
      abort.abort(reason);
      await assert.rejects(sleeping, reason);
    }), { sqlstate: "57014" });
  });
}
