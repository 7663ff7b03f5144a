#!/usr/bin/env node
// Moves money between two databases as one transaction, on its own pools of pg (node-postgres).
//
//     npm install ./clients/typescript pg
//     GAVEL_URL=http://127.0.0.1:7441 BANK_A=postgres://… BANK_B=postgres://… ./transfer-pg.mjs alice bob 30
//
// The coordinator knows the databases as bank_a and bank_b. Each has a table
//     CREATE TABLE acct (id text PRIMARY KEY, bal bigint NOT NULL CHECK (bal >= 0))
//
// Exit: 0 moved, 1 not moved, 5 not known yet: gavel tx show ID tells it later.

import { connect, InDoubtError } from "@gavel-tx/client";
import pg from "pg";

const bankA = new pg.Pool({ connectionString: process.env.BANK_A });
const bankB = new pg.Pool({ connectionString: process.env.BANK_B });
const gavel = connect({ bank_a: bankA, bank_b: bankB });

async function transfer(from, to, amount) {
  await gavel.transaction(["bank_a", "bank_b"], async () => {
    await Promise.all([add(bankA, from, -amount), add(bankB, to, amount)]);
  });
}

async function add(pool, account, amount) {
  const done = await pool.query("UPDATE acct SET bal = bal + $1 WHERE id = $2", [amount, account]);
  if (done.rowCount !== 1) throw new Error(`there is no account ${account}`);
}

const [from, to, amount] = process.argv.slice(2);
try {
  await transfer(from, to, Number(amount));
  console.log(`moved ${amount} from ${from} to ${to}`);
} catch (error) {
  const unknown = error instanceof InDoubtError;
  console.error(unknown ? error.message : `not moved: ${error.message}`);
  process.exitCode = unknown ? 5 : 1;
}
await Promise.all([bankA.end(), bankB.end()]);
