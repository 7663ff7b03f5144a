const { Pool } = require("pg");

exports.poolA = new Pool({ connectionString: process.env.BANK_A, allowExitOnIdle: true });
exports.poolB = new Pool({ connectionString: process.env.BANK_B, allowExitOnIdle: true });
exports.debit = "UPDATE acct SET bal = bal - 30 WHERE id = 'alice'";
exports.transfer = async () => {
  await exports.poolA.query(exports.debit);
  await exports.poolB.query("UPDATE acct SET bal = bal + 30 WHERE id = 'bob'");
};
