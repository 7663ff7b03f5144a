// TestTypeScriptORMs runs this file with real servers.
import assert from "node:assert/strict";
import { test } from "node:test";

import { connect } from "@gavel-tx/client";

import { banks, createAccount, fail, urls } from "../bank.js";
import { load, testPropagation } from "./propagation.js";

const { EntitySchema, MikroORM } = await import(load.resolve("@mikro-orm/postgresql")).then((module) => module.default ?? module);

async function open(t) {
  const properties = () => ({ id: { type: "string", primary: true }, bal: { type: "integer" } });
  const schemas = urls.map(() => new EntitySchema({ name: "Acct", properties: properties() }));
  const orms = await Promise.all(urls.map((clientUrl, i) => MikroORM.init({
    clientUrl, contextName: banks[i], entities: [schemas[i]], ensureDatabase: false, pool: { min: 0, max: 3 }, replicas: [{ clientUrl }],
  })));
  t.after(() => Promise.all(orms.map((orm) => orm.close())));
  const { em } = orms[0];
  return {
    orms,
    gavel: connect({ bank_a: orms[0], bank_b: orms[1] }),
    local: (work, propagation, isolationLevel) => em.transactional(work, { propagation: propagation?.toLowerCase(), isolationLevel }),
    run: (text, bank = 0) => orms[bank].em.execute(text),
    watch: (events) => em.getContext().getEventManager().registerSubscriber({
      afterTransactionCommit: () => events.push("commit"), afterTransactionRollback: () => events.push("rollback"),
    }),
    async add(id, bank = 0) {
      const fork = orms[bank].em.fork();
      const account = await fork.findOneOrFail(schemas[bank], id);
      account.bal = Number(account.bal) + 1;
      await fork.flush();
    },
  };
}

testPropagation("MikroORM", open);

test("flushes are atomic and read their own changes, also after a reconnection", async (t) => {
  const [{ gavel, orms, add }, { id, readBalances }] = [await open(t), await createAccount()];
  const work = () => add(id).then(() => add(id)).then(() => add(id, 1));
  for (const round of [1, 2]) {
    await assert.rejects(gavel.transaction(banks, () => work().then(fail)), RangeError);
    await gavel.transaction(banks, work);
    assert.deepEqual(await readBalances(), [2 * round, round]);
    await orms[0].reconnect();
  }
});

test("a nested transaction is a savepoint", async (t) => {
  const [{ gavel, local, run }, { increment, readBalances }] = [await open(t), await createAccount()];
  await gavel.transaction(banks, () => local(async () => {
    await assert.rejects(local(() => run(increment).then(fail)), RangeError);
    await local(() => run(increment));
  }));
  assert.deepEqual(await readBalances(), [1, 0]);
});

test("a local setting ends with its own transaction", async (t) => {
  const { gavel, orms: [{ em }] } = await open(t);
  const read = async (manager) => (await manager.execute("SELECT coalesce(current_setting('app.tenant', true), '') AS tenant"))[0].tenant;
  const asTenant = (tenant) => em.fork().transactional(async (own) => {
    await own.execute("SELECT set_config(?, ?, true)", ["app.tenant", tenant]);
    return [await read(em.fork()), await read(own)];
  });
  const program = async () => [await Promise.all(["ann", "bob"].map(asTenant)), await read(em.fork())];
  const want = [[["", "ann"], ["", "bob"]], ""];
  assert.deepEqual([await program(), await gavel.transaction(banks, program)], [want, want]);
});

test("only a fork leaves a transaction, and gavel's transaction must begin first", async (t) => {
  const [{ gavel, local, run, add }, { id, increment, readBalances }] = [await open(t), await createAccount()];
  await assert.rejects(gavel.transaction(banks, () => local(() => gavel.detached(() => add(id).then(() => run(increment))))), /em.fork/);
  await assert.rejects(local(() => gavel.transaction(banks, () => add(id))), /begin gavel's transaction first/);
  assert.deepEqual(await readBalances(), [1, 0]);
});

test("a version without a required name is refused", async (t) => {
  const { orms: [orm] } = await open(t);
  t.mock.method(orm.em, "getDriver", () => ({ getConnection: () => ({}) }), { times: 2 });
  assert.throws(() => connect({ bank_a: orm }), /MikroORM.* has no getKnex or getClient/);
});
