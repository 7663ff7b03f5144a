const { connect } = require("@gavel-tx/client");
const pg = require("pg");

module.exports = async function transfer() {
  const [a, b] = [process.env.ADMIN_A, process.env.ADMIN_B].map((connectionString) => new pg.Pool({ connectionString }));
  await connect({ bank_a: a, bank_b: b }).transaction(["bank_a", "bank_b"], async () => {
    await a.query("UPDATE acct SET bal = bal - 1");
    await b.query("UPDATE acct SET bal = bal + 1");
  });
  await Promise.all([a.end(), b.end()]);
};
