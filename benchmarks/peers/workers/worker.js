// The worker for pg. The comment of ../main.go has the protocol.
import { randomUUID } from "node:crypto";
import { open } from "node:fs/promises";
import { createInterface } from "node:readline";
import { AbortedError, connect, RefusedError } from "@gavel-tx/client";
import pg from "pg";

const retries = Number(process.env["WORKER_RETRIES"] ?? 0);
const log = await open("decisions", "a");
/** @type {import("@gavel-tx/client").Gavel} */
let gavel;
/** @type {pg.Pool[]} */
let pools;
/** @type {string[]} */
let names;

function openPools(urls, http, max, nameB) {
  names = ["bank_a", nameB];
  pools = urls.map((connectionString) => new pg.Pool({ connectionString, max, idleTimeoutMillis: 0 }));
  // Without a listener, the loss of an idle connection terminates the process.
  for (const pool of pools) pool.on("error", console.error);
  const url = http.split(",").map((address) => `http://${address}`);
  gavel = connect({ bank_a: pools[0], [nameB]: pools[1] }, { url });
}

function add(connection, account, amount) {
  return connection.query("UPDATE acct SET bal = bal + $1 WHERE id = $2", [amount, account]);
}

function transferWithGavel(account, databases) {
  return gavel.transaction(names.slice(0, databases), async () => {
    await add(pools[0], account, -1);
    await add(pools[databases - 1], account + 1, 1);
  }, { retries });
}

async function transferByHand(account, databases) {
  const connections = await Promise.all(pools.slice(0, databases).map((pool) => pool.connect()));
  const queryAll = (sql) => Promise.all(connections.map((connection) => connection.query(sql)));
  for (const connection of connections) await connection.query("BEGIN");
  await add(connections[0], account, -1);
  await add(connections[databases - 1], account + 1, 1);
  if (databases === 1) {
    await queryAll("COMMIT");
  } else {
    const name = randomUUID();
    await queryAll(`PREPARE TRANSACTION '${name}'`);
    await log.write(name);
    await log.datasync();
    await queryAll(`COMMIT PREPARED '${name}'`);
  }
  for (const connection of connections) connection.release();
}

const transfer = process.argv[2] === "by-hand" ? transferByHand : transferWithGavel;

/**
 * @param {string} id
 * @param {number} account
 * @param {number} databases
 */
async function reportTransfer(id, account, databases) {
  try {
    await transfer(account, databases);
    console.log(`= ${id} committed`);
  } catch (error) {
    const outcome = error instanceof AbortedError || error instanceof RefusedError ? "rolled-back" : "unknown";
    console.log(`= ${id} ${outcome} ${JSON.stringify(String(error))}`);
  }
}

async function runCallers(callers, seconds, databases) {
  const start = performance.now();
  let transfers = 0;
  await Promise.all(Array.from({ length: callers }, async (_, number) => {
    do {
      await transfer(number * 100 + 2 * Math.floor(Math.random() * 50), databases);
      transfers++;
    } while (performance.now() < start + seconds * 1000);
  }));
  return `${transfers} ${(performance.now() - start) / 1000}`;
}

for await (const command of createInterface({ input: process.stdin })) {
  const [verb, ...args] = command.split(" ");
  if (verb === "connect") {
    openPools(args.slice(0, 2), args[3], Number(args[4]), args[5]);
    console.log("= ok");
  } else if (verb === "start") {
    void reportTransfer(args[0], Number(args[1]), Number(args[2]));
  } else {
    console.log(`= ${await runCallers(Number(args[0]), Number(args[1]), Number(args[2]))}`);
  }
}
process.exit();
