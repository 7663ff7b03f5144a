import { DataSource, EntitySchema, QueryFailedError } from "typeorm";

import { classifier, isMysql, openPool, without } from "./common.js";

const acct = new EntitySchema({ name: "acct", columns: { id: { type: "text", primary: true }, bal: { type: "bigint" } } });

const subscriber = {
  beforeTransactionCommit: ({ queryRunner }) => queryRunner.data.before?.(),
  afterTransactionCommit: ({ queryRunner }) => queryRunner.data.after?.(),
  afterTransactionRollback: ({ queryRunner }) => queryRunner.data.rolledBack?.(),
};

export const library = {
  async open(url, poolSize) {
    const options = { url, poolSize, entities: [acct] };
    const driver = { createPool: () => openPool(url, poolSize).pool };
    const source = await new DataSource(isMysql(url) ? { type: "mysql", driver, ...options } : { type: "postgres", ...options }).initialize();
    source.subscribers.push(subscriber);
    return source;
  },
  async add(manager, id, amount) {
    const account = await manager.findOneByOrFail(acct, { id });
    account.bal = String(Number(account.bal) + amount);
    await manager.save(acct, account);
  },
  sql: (manager, text) => manager.query(text),
  commit: (manager) => manager.queryRunner.commitTransaction(),
  rollback: (manager) => manager.queryRunner.rollbackTransaction(),
  nested: (manager, run) => manager.transaction(run),
  local: (source, run) => source.transaction(run),
  beforeCommit: (manager, hook) => (manager.queryRunner.data.before = hook),
  afterCommit: (manager, hook) => (manager.queryRunner.data.after = hook),
  direct: (source) => source.manager,
  watch({ queryRunner }, signals) {
    Object.assign(queryRunner.data, { after: () => signals.push("commit"), rolledBack: () => signals.push("rollback") });
  },
  setTenantAtBegin({ subscribers }) {
    subscribers.push({ afterTransactionStart: ({ manager }) => manager.query("SELECT set_config('app.tenant', 'north', true)") });
    return () => subscribers.pop();
  },
  classify: classifier(QueryFailedError, ({ driverError }) => driverError.code === "23505"),
  refusals: {
    "too-old": without("initialize"),
    "other-driver": (_, join) => join(new DataSource({ type: "sqljs", driver: {} })),
    manager: (source, join) => join(source.manager),
  },
};
