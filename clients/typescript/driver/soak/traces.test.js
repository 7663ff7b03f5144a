// What the tracer in the variable TRACER records of transactions. TestTypeScriptTracers runs this file with real servers.
import assert from "node:assert/strict";
import http from "node:http";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { output, startTracer } from "./tracers.js";

const tracer = await startTracer(process.env.TRACER);
const { connect } = await import("@gavel-tx/client");
const { closers, openPool } = await import("../libraries/common.js");
const url = process.env.BANK_A;
const options = { timeout: 60_000 };

async function waitUntil({ signal }, isDone) {
  while (!isDone()) await sleep(20, undefined, { signal });
}

for (const name of Object.keys(closers)) {
  test(`${name}: the trace has the application's statements, and none of gavel's`, options, async (t) => {
    const { library } = await import(`../libraries/${name}.js`);
    const db = await library.open(url);
    t.after(() => closers[name](db));
    const gavel = connect({ bank_a: db });
    const [request, ...columns] = ["request", "first", "second"].map((word) => `${word}_of_${name}`);
    await tracer.trace(request, () => gavel.transaction(["bank_a"], () =>
      Promise.all(columns.map((column) => library.sql(library.direct?.(db) ?? db, `SELECT pg_current_xact_id()::text AS ${column}`)))));
    await waitUntil(t, () => [request, ...columns].every((text) => output.includes(text)));
    assert.doesNotMatch(output, /\/\* gavel |PREPARE TRANSACTION|only_gavel_may_commit/);
  });
}

test("a bound query method and a refused statement end their spans", options, async (t) => {
  const pool = openPool(url);
  const client = await pool.connect();
  t.after(() => (client.release(), pool.end()));
  const wrapper = { query: client.query.bind(client) };
  await tracer.trace("request_of_wrapper", () => assert.rejects(connect().transaction(["bank_a"], async (tx) => {
    await tx.join("bank_a", wrapper);
    await wrapper.query("ROLLBACK");
    await wrapper.query("SELECT 1 AS refused_column");
  }), /ROLLBACK has ended/));
  await waitUntil(t, () => output.includes("request_of_wrapper") && output.includes("refused_column"));
});

test("a tracer's comment does not hide the end of an earlier transaction", options, async (t) => {
  const pool = openPool(url);
  const gavel = connect({ bank_a: pool });
  const client = await pool.connect();
  t.after(() => (client.release(), pool.end()));
  await client.query("BEGIN");
  await gavel.transaction(["bank_a"], () => client.query("ROLLBACK"));
});

test("background calls are outside the request's trace", options, async (t) => {
  const isTraced = {};
  const { request } = http;
  t.mock.method(http, "request", (target, ...rest) => {
    isTraced[target.path?.split("/").at(-1)] ||= Boolean(tracer.activeSpan());
    return request(target, ...rest);
  });
  const pool = openPool(url);
  t.after(() => pool.end());
  const gavel = connect({ bank_a: pool }, { plainCommit: false });
  await tracer.trace("failed_request", () => assert.rejects(gavel.transaction(["bank_a"], () => pool.query("SELECT 1/0")), { code: "22012" }));
  await waitUntil(t, () => "KeepAlive" in isTraced && "ReportFailures" in isTraced && output.includes("failed_request"));
  assert.deepEqual(["BeginTransaction", "KeepAlive", "ReportFailures"].map((method) => isTraced[method]), [true, false, false]);
});
