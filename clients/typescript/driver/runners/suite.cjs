// The tests of a small application. Two files run them at the same time, on the same databases.
const { readdirSync, writeFileSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");

const { AbortedError, connect } = require("@gavel-tx/client");
const { Kysely, PostgresDialect } = require("kysely");
const pg = require("pg");

const bankA = new pg.Pool({ connectionString: process.env.BANK_A });
const bankB = new Kysely({ dialect: new PostgresDialect({ pool: new pg.Pool({ connectionString: process.env.BANK_B }) }) });
const gavel = connect({ bank_a: bankA, bank_b: bankB });
const id = `runner ${process.pid}`;

const transfer = (amount) => gavel.transaction(["bank_a", "bank_b"], async () => {
  await bankB.updateTable("acct").set((eb) => ({ bal: eb("bal", "+", amount) })).where("id", "=", id).execute();
  await bankA.query("UPDATE acct SET bal = bal - $1 WHERE id = $2", [amount, id]);
});

/** Returns the balances of all runners that this test can see. */
const balances = async () => [
  ...(await bankA.query("SELECT bal FROM acct WHERE id LIKE 'runner %'")).rows,
  ...(await bankB.selectFrom("acct").select("bal").where("id", "like", "runner %").execute()),
].map(({ bal }) => Number(bal));

beforeEach(gavel.testing.begin);
afterEach(gavel.testing.rollback);
afterAll(() => Promise.all([bankA.end(), bankB.destroy()]));

beforeEach(async () => {
  await bankA.query("INSERT INTO acct VALUES ($1, 100)", [id]);
  await bankB.insertInto("acct").values({ id, bal: 100 }).execute();
});

test("a transfer is visible only in its own worker", async () => {
  await transfer(30);
  writeFileSync(`${process.env.MEETING}/${id}`, "");
  while (readdirSync(process.env.MEETING).length < 2) await sleep(10);
  expect(await balances()).toEqual([70, 130]);
});

test("a failed transfer leaves concurrent transfers intact", async () => {
  await Promise.all([transfer(1), expect(transfer(500)).rejects.toMatchObject({ code: "23514" }), transfer(2)]);
  expect(await balances()).toEqual([97, 103]);
});

test("a deferred constraint fails the transaction", async () => {
  const duplicate = gavel.transaction(["bank_a"], () => bankA.query("INSERT INTO seat VALUES ($1), ($1)", [id]));
  await expect(duplicate).rejects.toBeInstanceOf(AbortedError);
  await expect(duplicate).rejects.toBeInstanceOf(pg.DatabaseError);
  expect(await balances()).toEqual([100, 100]);
});
