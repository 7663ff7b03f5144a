const { connect } = require("@gavel-tx/client");

const { poolA, poolB, transfer } = require("../pools.cjs");

const gavel = connect({ bank_a: poolA, bank_b: poolB });
// {{typescript-applications.md: gavel.testing.begin}}

test.each([1, 2])("transfer %d starts from the same data", async () => {
  await gavel.transaction(["bank_a", "bank_b"], transfer);
  expect((await poolA.query("SELECT bal FROM acct")).rows).toEqual([{ bal: "940" }]);
});
