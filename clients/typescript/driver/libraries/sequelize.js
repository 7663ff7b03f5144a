import { DataTypes, Sequelize } from "sequelize";

import { nowhere } from "./common.js";

export const library = {
  open(url) {
    const sequelize = new Sequelize(url, { logging: false });
    const columns = { id: { type: DataTypes.TEXT, primaryKey: true }, bal: DataTypes.BIGINT };
    sequelize.define("acct", columns, { tableName: "acct", timestamps: false });
    return sequelize;
  },
  async add(transaction, id, amount) {
    const account = await transaction.sequelize.models.acct.findByPk(id, { transaction });
    await account.update({ bal: Number(account.bal) + amount }, { transaction });
  },
  sql: (transaction, text) => transaction.sequelize.query(text, { transaction }),
  commit: (transaction) => transaction.commit(),
  rollback: (transaction) => transaction.rollback(),
  nested: (transaction, run) => transaction.sequelize.transaction({ transaction }, run),
  local: (sequelize, run) => sequelize.transaction(run),
  afterCommit: (transaction, hook) => transaction.afterCommit(hook),
  refusals: {
    mysql: (_, join) => join(new Sequelize({ dialect: "mysql", dialectOptions: nowhere })),
    transaction: (sequelize, join) => sequelize.transaction((transaction) => join(transaction)),
  },
};
