// Idempotency keys, names of unavailable databases, and late table locks. TestTypeScriptBegin runs this file with real servers.
import assert from "node:assert/strict";
import { test } from "node:test";

import { connect, InDoubtError } from "@gavel-tx/client";

import { banks, createAccount, fail, openLibrary, recordWarnings, startProxies, urls } from "./bank.js";

process.env.NODE_ENV = "test";

async function openBank(t, options = {}) {
  const [a, b, account] = [await openLibrary(t, "pg"), await openLibrary(t, "pg", urls[1]), await createAccount()];
  const gavel = connect({ bank_a: a.db, bank_b: b.db }, options);
  const [addA, addB] = [a, b].map(({ run }) => () => run(account.increment).then(() => "ran"));
  return { ...account, gavel, a, addA, addB };
}

for (const mode of ["coordinator", "localCommits", "begin"]) {
  test(`${mode}: a key commits once`, async (t) => {
    const { gavel, id, a, addA, readBalances } = await openBank(t);
    const key = { idempotencyKey: id, idempotencyBody: "x".repeat(10_000) };
    const run = (work, options = {}) => gavel.transaction(["bank_a"], work, { ...key, ...options });
    await gavel.testing[mode]?.();
    try {
      await assert.rejects(run(() => addA().then(fail)), RangeError);
      await assert.rejects(run(() => run(addA, { idempotencyKey: "another" })), /its own idempotencyKey/);
      let runs = 0;
      const conflictOnce = () => (runs++ === 0 ? a.run("INSERT INTO conflict DEFAULT VALUES") : run(addA));
      const results = await Promise.all(Array.from({ length: 12 }, () => run(conflictOnce, { retries: 1 })));
      assert.deepEqual([results.filter((result) => result !== undefined), runs], [["ran"], 2]);
      assert.equal(await run(fail, { idempotencyBody: Buffer.from(key.idempotencyBody) }), undefined);
      await assert.rejects(run(fail, { idempotencyBody: "y" }), { reason: "IDEMPOTENCY_KEY_REUSED", retryable: false });
    } finally {
      await gavel.testing.rollback();
    }
    assert.deepEqual(await readBalances(), [mode === "begin" ? 0 : 1, 0]);
  });
}

test("the gRPC port is refused for good, unless another address is right", async () => {
  const wrong = String(process.env.GRPC).split(",").map((address) => `http://${address}`);
  await assert.rejects(connect({}, { url: wrong }).transaction(banks, fail), { retryable: false, message: /gRPC port.*HTTP address/ });
  await connect({}, { url: `${wrong[0]},${process.env.GAVEL_URL}` }).transaction(banks, async () => undefined);
});

test("a key commits once without a write", async (t) => {
  const { gavel, id } = await openBank(t);
  const run = () => gavel.transaction([], async () => "ran", { idempotencyKey: id });
  assert.deepEqual([await run(), await run()], ["ran", undefined]);
});

test("an invalid key or body is refused before the work", async () => {
  const keys = ["", null, 7, "é".repeat(128)].map((idempotencyKey) => ({ idempotencyKey }));
  for (const options of [...keys, { idempotencyBody: "x" }, { idempotencyKey: "k", idempotencyBody: {} }]) {
    await assert.rejects(connect().transaction(banks, fail, /** @type {object} */ (options)), /TypeError: idempotency/);
  }
});

test("the key option of the other method causes a warning", async (t) => {
  const [gavel, warnings] = [connect(), recordWarnings(t)];
  await gavel.transaction([], async () => undefined, /** @type {object} */ ({ key: "k" }));
  await assert.rejects(gavel.execute([], /** @type {object} */ ({ idempotencyKey: "k" })));
  assert.match(warnings.join(), /pass idempotencyKey.*pass key/);
});

test("a repeated key resolves a transaction in doubt", async (t) => {
  const url = await startProxies(t, async (method, _, forward) => {
    const answer = await forward();
    return method === "CommitTransaction" ? new Response("", { status: 502 }) : answer;
  });
  const { gavel, id, addA, addB, readBalances } = await openBank(t, { url, patience: 0 });
  const transfer = () => gavel.transaction(banks, () => addA().then(addB), { idempotencyKey: id });
  await assert.rejects(transfer(), InDoubtError);
  assert.deepEqual([await transfer(), await readBalances()], [undefined, [1, 1]]);
});

test("an outage refuses only the transactions that use the database", async (t) => {
  const debug = { reason: "RESOURCE_UNAVAILABLE", metadata: { outage: "true", resource: "bank_b" } };
  const refusal = { code: "unavailable", details: [{ type: "google.rpc.ErrorInfo", debug }] };
  let refusalsLeft = 1000;
  const url = await startProxies(t, (_, { resources }, forward) =>
    resources?.includes("bank_b") && refusalsLeft-- > 0 ? Response.json(refusal, { status: 503 }) : forward());
  const { gavel, addA, addB, readBalances } = await openBank(t, { url });
  await gavel.transaction(banks, addA);
  await assert.rejects(gavel.transaction(banks, () => addA().then(addB)), { reason: "RESOURCE_UNAVAILABLE", retryable: true });
  assert.equal(refusalsLeft, 997, "a refused call was repeated");
  // A transaction without rows waits for the end of the outage.
  refusalsLeft = 3;
  await gavel.transaction(banks, () => addB().then(addA));
  assert.deepEqual(await readBalances(), [2, 1]);
});

test("a LOCK TABLE after NOTIFY precedes the snapshot, or causes a warning", async (t) => {
  const [{ gavel, a }, warnings] = [await openBank(t), recordWarnings(t)];
  const lock = (isolation, mode = "") =>
    gavel.transaction([], () => a.run("NOTIFY late_lock").then(() => a.run(`LOCK TABLE seat ${mode}`)), { isolation });
  await lock("repeatable read");
  await lock("serializable", "IN EXCLUSIVE MODE");
  assert.equal(warnings.length, 0);
  await lock("serializable");
  assert.match(warnings.join(), /LOCK TABLE at bank_a follows the snapshot/);
});
