// Transfers in both directions fill two small pools. TestPoolCycles runs this file with real servers.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";

import { AbortedError, connect } from "@gavel-tx/client";

import { PoolGate } from "../dist/core/pool-gate.js";
import { closers } from "./libraries/common.js";

const both = ["bank_a", "bank_b"];
const timeout = 60_000;

async function open(t, name, size, isRegistered = true) {
  const { library } = await import(`./libraries/${name}.js`);
  const sources = [await library.open(process.env.BANK_A, size), await library.open(process.env.BANK_B, size)];
  const gavel = connect();
  if (isRegistered) gavel.register({ bank_a: sources[0], bank_b: sources[1] });
  t.after(() => Promise.all(sources.map(closers[name])).then(() => gavel.close()));
  const write = async (tx, i, entry = randomUUID()) => {
    const handle = isRegistered ? (library.direct?.(sources[i]) ?? sources[i]) : await tx.join(both[i], sources[i]);
    await library.sql(handle, `INSERT INTO ledger VALUES ('${entry}')`);
  };
  /** Returns each caller's error. No transfer goes on before `holders` of them have their first connection. */
  const burst = (namesOfCallers, holders, retries = 0) => {
    const [full, fill] = newSignal();
    return Promise.all(namesOfCallers.map((names, n) => gavel.transaction(names, async (tx) => {
      const entry = randomUUID();
      await write(tx, n % 2, entry);
      if (--holders === 0) fill();
      await full;
      await write(tx, 1 - (n % 2), entry);
    }, { timeout, retries }).catch((error) => error)));
  };
  const read = async (tx, i) => void (await library.sql(await tx.join(both[i], sources[i]), "SELECT 1"));
  return { gavel, burst, read };
}

/** @returns {[Promise<void>, () => void]} */
function newSignal() {
  let send;
  return [new Promise((resolve) => (send = resolve)), () => send()];
}

function expectOneVictim(results) {
  const errors = results.filter(Boolean);
  assert.deepEqual(errors.map((e) => [e instanceof AbortedError, e.sqlstate, e.retryable]), [[true, "40P01", true]]);
  assert.match(errors[0].message, /pools of bank_a, bank_b/);
}

for (const name of Object.keys(closers)) {
  for (const isRegistered of [true, false]) {
    test(`${name}, registered ${isRegistered}: names prevent a cycle, and a cycle has one victim`, async (t) => {
      const { burst } = await open(t, name, 2, isRegistered);
      expectOneVictim(await burst(Array(4).fill([]), 4));
      assert.deepEqual((await burst(Array(10).fill(both), 2)).filter(Boolean), []);
    });
  }
}

test("the victim has no names, and its retries commit", async (t) => {
  const { burst } = await open(t, "pg", 2);
  const results = await burst([[], both, both, both], 4);
  expectOneVictim(results);
  assert.ok(results[0]);
  assert.deepEqual((await burst(Array(12).fill([]), 4, 100)).filter(Boolean), []);
});

test("parallel joins and queues in one direction commit", async (t) => {
  const { gavel, read } = await open(t, "pg", 1);
  const repeat = (names, work) => Promise.all(Array.from({ length: 8 }, (_, n) => gavel.transaction(names, (tx) => work(tx, n % 2), { timeout })));
  await repeat(both, (tx, i) => Promise.all([read(tx, i), read(tx, 1 - i)]));
  await repeat([], (tx) => read(tx, 0).then(() => read(tx, 1)));
});

test("an inner transaction does not wait for the outer one", async (t) => {
  const { gavel, read } = await open(t, "pg", 1);
  // A delay would outlast the outer transaction.
  const runInner = (separate) => gavel.transaction(both, (tx) => read(tx, 1), { separate, timeout: 3 * timeout });
  await gavel.transaction(both, async (tx) => {
    await read(tx, 0);
    await runInner(true);
    await gavel.detached(() => runInner(false));
  }, { timeout });
});

test("a separate transaction in a full pool causes a warning, and still commits", async (t) => {
  const { gavel, read } = await open(t, "pg", 1);
  const warned = new Promise((resolve) => t.mock.method(process, "emitWarning", resolve));
  const [separate] = await gavel.transaction(["bank_a"], async (tx) => {
    await read(tx, 0);
    const started = gavel.transaction(["bank_a"], (inner) => read(inner, 0), { separate: true, timeout });
    assert.match(String(await Promise.race([warned, started])), /pool of bank_a.*REQUIRES_NEW/);
    return [started];
  }, { timeout });
  await separate;
});

test("a timeout in a cycle of separate transactions names the cure", async (t) => {
  const { gavel, read } = await open(t, "pg", 1);
  const runInner = () => gavel.transaction(["bank_a"], (tx) => read(tx, 0), { separate: true, timeout: 2000 });
  const outer = gavel.transaction(["bank_a"], (tx) => read(tx, 0).then(runInner), { timeout });
  await assert.rejects(outer, { reason: "TRANSACTION_EXPIRED", message: /pool of bank_a.*REQUIRES_NEW.*make the pool larger/ });
});

test("a short wait of a separate transaction causes no warning", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  t.mock.method(process, "emitWarning", assert.fail);
  const [gate, pool] = [new PoolGate(), {}];
  const outer = { names: [], requests: [], onDeadlock: () => assert.fail() };
  await gate.request(outer, "bank_a", pool, 1, timeout);
  gate.connect(outer, "bank_a");
  await gate.request({ ...outer, requests: [], outer }, "bank_a", pool, 1, timeout);
  t.mock.timers.tick(4000);
  assert.match(String(gate.explainTimeout(outer)), /make the pool larger/);
  assert.equal(gate.explainTimeout({ ...outer, requests: [] }), undefined);
  gate.leave(outer);
  t.mock.timers.tick(timeout);
});

test("unused names do not make a transaction time out", async (t) => {
  const { gavel, read } = await open(t, "pg", 1);
  const [held, hold] = newSignal();
  // Half of this timeout would outlast the holder.
  const other = held.then(() => gavel.transaction(both, (tx) => read(tx, 1), { timeout: 3 * timeout }));
  await gavel.transaction(both, (tx) => read(tx, 0).then(hold).then(() => other), { timeout });
});

test("starts at both pools make transactions reserve both connections", async () => {
  const [gate, pools] = [new PoolGate(), [{}, {}]];
  const request = (user, i) => gate.request(user, both[i], pools[i], 2, timeout);
  const users = [both, both, both].map((names) => ({ names, requests: [], onDeadlock: () => assert.fail() }));
  for (const n of [0, 1]) await request(users[n], 0);
  const third = request(users[2], 1).then(() => "admitted");
  assert.equal(await Promise.race([third, setImmediate("delayed")]), "delayed");
  gate.leave(users[0]);
  assert.equal(await Promise.race([third, setImmediate("delayed")]), "admitted");
});
