// Runs the guide's program with an unchanged graphile-worker. bank_a is the delegate, and its server has no slots.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { test } from "node:test";

import { connect } from "@gavel-tx/client";

import { banks, createAccount, fail, observeCalls, urls } from "../bank.js";
import { openPool } from "../libraries/common.js";

const { Logger, makeWorkerUtils, run, runMigrations } = createRequire(`${process.env.SOAK_MODULES}/`)("graphile-worker");
const options = { connectionString: urls[0], logger: new Logger(() => () => undefined), noHandleSignals: true };
await runMigrations(options);

/** `intercept` runs before each call to the coordinator. */
async function openApplication(t, intercept) {
  const [poolA, poolB] = urls.map((url) => openPool(url));
  const url = await observeCalls(t, intercept);
  const gavel = connect({ bank_a: poolA, bank_b: poolB }, { url });
  t.after(() => (gavel.close(), Promise.all([poolA.end(), poolB.end()])));
  return { gavel, poolA, poolB };
}

test("a listener hears of a job only after a commit", async (t) => {
  const [account, pool, heard] = [await createAccount(), openPool(urls[0]), /** @type {string[]} */ ([])];
  const listener = await pool.connect();
  t.after(() => (listener.release(), pool.end()));
  await listener.on("notification", ({ channel }) => heard.push(channel)).query('LISTEN "jobs:insert"; LISTEN granted');
  const { gavel, poolA, poolB } = await openApplication(t, (_, body) => body.delegate && pool.query("NOTIFY granted"));
  const utils = await makeWorkerUtils({ logger: options.logger, pgPool: poolA });
  const enqueue = (rest) => gavel.transaction(banks, async () => {
    await utils.addJob(account.id, {});
    await poolB.query(account.increment);
    await rest?.();
  });
  await assert.rejects(enqueue(fail), RangeError);
  await assert.rejects(enqueue(() => poolB.query("INSERT INTO conflict DEFAULT VALUES")), { sqlstate: "40001" });
  await enqueue();
  await utils.release();
  while (heard.length < 2) await once(listener, "notification");
  const jobs = await listener.query("SELECT FROM graphile_worker.jobs WHERE task_identifier = $1", [account.id]);
  assert.deepEqual([heard, jobs.rowCount, await account.readBalances()], [["granted", "jobs:insert"], 1, [0, 1]]);
});

test("the guide's task sees the other database, although it starts before that database commits", async (t) => {
  const [account, events] = [await createAccount(), new EventEmitter()];
  const barrier = Promise.race([once(events, "AwaitCommits"), once(events, "job:complete")]);
  // The coordinator learns of the delegate's commit only when the task waits, or has finished.
  const application = await openApplication(t, (method, { votes = [] }) => {
    events.emit(method);
    return votes.some(({ vote }) => vote === "VOTE_COMMITTED") && barrier;
  });
  const guide = await readFile(String(process.env.GUIDE), "utf8");
  const program = /## Job queues.*?```js\n(.*?)```/s.exec(guide)?.[1];
  const { deposit, taskList } = new Function("gavel", "poolA", "poolB", `${program}; return { deposit, taskList };`)(...Object.values(application));
  // Only a notification can start the job.
  const [listening, completed] = [once(events, "pool:listen:success"), once(events, "job:complete")];
  const runner = await run({ ...options, taskList, events, pollInterval: 3_600_000 });
  t.after(() => runner.stop());
  await listening;
  await deposit(account.id, 30);
  assert.ifError((await completed)[0].error);
  assert.deepEqual(await account.readBalances(), [30, 30]);
});
