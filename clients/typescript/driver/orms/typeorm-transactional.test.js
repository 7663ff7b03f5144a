// TestTypeScriptORMs runs this file with real servers, once for each storage driver.
import assert from "node:assert/strict";
import { test } from "node:test";

import { connect } from "@gavel-tx/client";

import { banks, createAccount, fail, urls } from "../bank.js";
import { load, testPropagation } from "./propagation.js";

const [{ DataSource }, library] = [load("typeorm"), load("typeorm-transactional")];
library.initializeTransactionalContext({ storageDriver: process.env.STORAGE_DRIVER });

async function open(t) {
  const sources = await Promise.all(urls.map((url) => new DataSource({ type: "postgres", url, poolSize: 3 }).initialize()));
  const gavel = connect({ bank_a: sources[0], bank_b: sources[1] });
  for (const [i, name] of ["default", "other"].entries()) {
    library.addTransactionalDataSource({ name, dataSource: sources[i] });
    t.after(() => (library.deleteDataSourceByName(name), sources[i].destroy()));
  }
  return {
    gavel,
    local: (work, propagation, level) => library.runInTransaction(work, { propagation, isolationLevel: level?.toUpperCase() }),
    run: (text, bank = 0) => sources[bank].query(text),
    watch(events) {
      library.runOnTransactionCommit(() => events.push("commit"));
      library.runOnTransactionRollback(() => events.push("rollback"));
    },
  };
}

testPropagation("typeorm-transactional", open);

test("detached and separate work leaves a decorated method, and its hook can query", async (t) => {
  const [{ gavel, local, run }, left, joined] = [await open(t), await createAccount(), await createAccount()];
  let hook;
  await assert.rejects(gavel.transaction(banks, () => local(async () => {
    library.runOnTransactionComplete((error) => (hook = run(left.increment).then(() => error.name)));
    await gavel.detached(() => run(left.increment).then(() => local(() => run(left.increment))));
    await gavel.transaction(banks, () => run(left.increment).then(() => local(() => run(left.increment))), { separate: true });
    await run(joined.increment).then(fail);
  })), RangeError);
  assert.deepEqual([await hook, await left.readBalances(), await joined.readBalances()], ["RangeError", [5, 0], [0, 0]]);
});

test("a copy of the library that cannot be found is refused", async (t) => {
  const { gavel, run } = await open(t);
  Reflect.deleteProperty(load.cache, load.resolve("typeorm-transactional"));
  await assert.rejects(gavel.transaction(banks, () => run("SELECT 1").catch(() => {})), /outside any bundle/);
});
