import sequelizePackage from "sequelize";

import { classifier, isMysql, nowhere, parseMysqlUrl, without } from "./common.js";

// Early versions of Sequelize 6 have no named exports.
const { BaseError, DataTypes, Sequelize, UniqueConstraintError } = sequelizePackage;

/** Only a transaction has an id. */
const optionsOf = (db) => (db.id ? { transaction: db } : {});

export const library = {
  open(url, max) {
    const mysql = isMysql(url) ? parseMysqlUrl(url) : undefined;
    const options = mysql && { dialectOptions: mysql.options, hooks: { afterConnect: mysql.setUp } };
    const sequelize = new Sequelize(mysql?.uri ?? url, { logging: false, ...options, ...(max && { pool: { max } }) });
    const columns = { id: { type: DataTypes.TEXT, primaryKey: true }, bal: DataTypes.BIGINT };
    sequelize.define("acct", columns, { tableName: "acct", timestamps: false });
    return sequelize;
  },
  async add(db, id, amount) {
    const account = await db.sequelize.models.acct.findByPk(id, optionsOf(db));
    await account.update({ bal: Number(account.bal) + amount }, optionsOf(db));
  },
  sql: (db, text) => db.sequelize.query(text, optionsOf(db)),
  commit: (transaction) => transaction.commit(),
  rollback: (transaction) => transaction.rollback(),
  nested: (transaction, run) => transaction.sequelize.transaction({ transaction }, run),
  local: (sequelize, run) => sequelize.transaction(run),
  afterCommit: (transaction, hook) => transaction.afterCommit(hook),
  direct: (sequelize) => ({ sequelize }),
  classify: classifier(BaseError, (error) => error instanceof UniqueConstraintError),
  refusals: {
    "too-old": without("connectionManager"),
    "other-driver": (_, join) => join(new Sequelize({ dialect: "mariadb", dialectModule: {}, dialectOptions: nowhere })),
    transaction: (sequelize, join) => sequelize.transaction((transaction) => join(transaction)),
  },
};
