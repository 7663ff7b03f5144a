// The tests that typeorm-transactional and MikroORM share. Each program also runs on the plain library.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

import { banks, createAccount, fail } from "../bank.js";

/** Loads a library of this folder's package.json. */
export const load = createRequire(`${process.env.ORM_MODULES}/`);

/**
 * `open` returns the client, and these functions: `local(work, propagation, isolation)` runs a transaction of the library at
 * the first bank, `run(text, bank)` runs SQL in the library's context, and `watch(events)` adds hooks to the current transaction.
 */
export function testPropagation(title, open) {
  for (const propagation of ["REQUIRED", "SUPPORTS", "MANDATORY", "REQUIRES_NEW", "NOT_SUPPORTED", "NEVER"]) {
    test(`${title}: ${propagation} has the same effect as without gavel`, async (t) => {
      const { gavel, local, run } = await open(t);
      for (const failing of ["nothing", "inner", "outer"]) {
        const observe = async (around) => {
          const [inner, outer] = [await createAccount(), await createAccount()];
          const readName = (promise) => promise.then(() => "ok", ({ name }) => name);
          const ends = [];
          ends.push(await readName(around(() => local(async () => {
            ends.push(await readName(local(() => run(inner.increment).then(() => failing === "inner" && fail()), propagation)));
            await run(outer.increment).then(() => failing === "outer" && fail());
          }))));
          return [failing, ends, await inner.readBalances(), await outer.readBalances()];
        };
        assert.deepEqual(await observe((work) => gavel.transaction(banks, work)), await observe((work) => work()));
      }
    });
  }

  test(`${title}: a propagation applies directly within gavel's transaction`, async (t) => {
    const { gavel, local, run } = await open(t);
    for (const [propagation, want] of Object.entries({ REQUIRED: 0, NESTED: 0, SUPPORTS: 0, REQUIRES_NEW: 1, NOT_SUPPORTED: 1, NEVER: 1 })) {
      const { increment, readBalances } = await createAccount();
      const work = () => local(() => run(increment).then(() => run(increment, 1)), propagation);
      await assert.rejects(gavel.transaction(banks, () => work().then(fail)), RangeError);
      assert.deepEqual(await readBalances(), [want, want], propagation);
    }
    const check = () => run("SELECT 1 / (current_setting('transaction_isolation') = 'serializable')::int");
    await gavel.transaction(banks, () => local(check, "REQUIRES_NEW", "serializable"));
  });

  test(`${title}: hooks wait for the outcome`, async (t) => {
    const { gavel, local, run, watch } = await open(t);
    const observe = async (inner, outer, propagation) => {
      const events = [];
      await gavel.transaction(banks, () => local(async () => (watch(events), await inner?.()), propagation)
        .finally(() => nextTurn().then(() => events.push("returned"))).then(outer)).catch(() => events.push("threw"));
      return events.join();
    };
    assert.equal(await observe(), "returned,commit");
    assert.equal(await observe(fail), "returned,rollback,threw");
    assert.equal(await observe(undefined, () => run("INSERT INTO conflict DEFAULT VALUES", 1)), "returned,rollback,threw");
    assert.equal(await observe(undefined, fail, "REQUIRES_NEW"), "commit,returned,threw");
    process.env.NODE_ENV = "test";
    await gavel.testing.begin();
    assert.equal(await observe().finally(gavel.testing.rollback), "commit,returned");
  });

  test(`${title}: more callers than connections are atomic`, async (t) => {
    const [{ gavel, local, run }, { increment, readBalances }] = [await open(t), await createAccount()];
    await Promise.allSettled(Array.from({ length: 12 }, (_, i) =>
      gavel.transaction(banks, () => local(() => run(increment)).then(() => run(increment, 1)).then(() => i % 2 && fail()))));
    assert.deepEqual(await readBalances(), [6, 6]);
  });
}
