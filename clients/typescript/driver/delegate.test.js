// Transactions whose bank_b has opted in with `gavel init markers`. bank_a is at PostgreSQL.
import assert from "node:assert/strict";
import { test } from "node:test";

import { AbortedError, connect, HeuristicError, InDoubtError, retryable, sqlstate } from "@gavel-tx/client";
import mysql from "mysql2";

import { banks, createAccount, fail, openLibrary, recordWarnings, startProxies, urls } from "./bank.js";

process.env.NODE_ENV = "test";
const { Response } = globalThis;
const [insertRow, insertMarker, commit, unlock] = [/INTO gavel.branch/, /INTO gavel.marker/, /^COMMIT/, /RELEASE_LOCK/];
const isConflict = (error) => error instanceof AbortedError && sqlstate(error) === "40001" && retryable(error);
const isHazard = (error) => error instanceof HeuristicError && !retryable(error);

// It sees each statement that any library sends to bank_b.
let onStatement;
let driver = /** @type {any} */ (mysql.Connection.prototype);
while (!Object.hasOwn(driver, "addCommand")) driver = Object.getPrototypeOf(driver);
const { addCommand } = driver;
driver.addCommand = function (command) {
  if (command.sql && this.config.database === "bank_b") onStatement?.(command, this);
  return addCommand.call(this, command);
};

const faults = {
  request: (_, { stream }) => stream.destroy(),
  reply: (_, { stream }) => stream.removeAllListeners("data").once("data", () => stream.destroy()),
};

/** `intercept` replaces a call to the coordinator, unless it returns undefined. */
async function openBank(t, { name = "pg", intercept = /** @type {Function} */ (() => undefined), size = 1, patience = 60_000 } = {}) {
  const [calls, statements] = /** @type {any[][]} */ ([[], []]);
  const url = await startProxies(t, async (method, body, forward) => {
    // The proxy does not pass the end of this call on, so the call would outlast the test.
    if (method === "AwaitDeadlock") return new Response("", { status: 502 });
    if (method !== "ReportFailures") calls.push({ method, ...body });
    return (await intercept(method, body, forward)) ?? await forward();
  });
  const [a, b, account] = [await openLibrary(t, "pg", urls[0], 1), await openLibrary(t, name, urls[1], size), await createAccount()];
  const gavel = connect({ bank_a: a.db, bank_b: b.library.findSource?.(b.db) ?? b.db }, { url, patience });
  t.after(() => gavel.close());
  let steps = [];
  onStatement = (command, connection) => {
    statements.push(command.sql);
    if (steps[0]?.test(command.sql) && steps.shift() && steps.length === 1) steps.pop()(command, connection);
  };
  const [addA, addB] = [a, b].map(({ run }) => () => run(account.increment));
  return {
    ...account, gavel, calls, statements, addA, addB, b, run: b.run,
    transfer: (rest) => gavel.transaction([], () => addB().then(addA).then(rest)),
    /** Takes patterns and a function. It calls the function for the statement that completes the sequence of patterns. */
    after: (...sequence) => (steps = sequence),
    createProcedure: async (body) => {
      const procedure = `\`${account.id}-${String(statements.length)}\`()`;
      await b.run(`CREATE PROCEDURE ${procedure} BEGIN ${body}; END`);
      return () => b.run(`CALL ${procedure}`);
    },
    countXa: () => statements.filter((text) => text.includes("XA START")).length,
    /** Waits for the locks of prepared branches, which the coordinator rolls back after its response. */
    expect: async (...balances) => {
      await a.run(`UPDATE acct SET bal = bal WHERE id = '${account.id}'`);
      assert.deepEqual(await account.readBalances(), balances);
    },
  };
}

/** Returns an `intercept` that changes the response to each request for a grant. */
const atGrant = (change) => async (_, body, forward) => (body.delegate ? await change(await (await forward()).json(), body) : undefined);
const listVotes = (calls) => calls.flatMap(({ votes = [] }) => votes.map(({ vote }) => vote));

for (const name of ["pg", "knex", "kysely", "drizzle", "typeorm", "sequelize"]) {
  test(`${name}: one database needs no coordinator, and a transfer needs no XA`, async (t) => {
    const { gavel, calls, b: { library, db }, increment, addA, addB, transfer, countXa, statements, expect } = await openBank(t, { name });
    const warnings = recordWarnings(t);
    const addInner = () => library.local(db, (handle) => library.sql(handle, increment));
    const work = () => Promise.all([addInner(), addB(), gavel.transaction([], addInner)]);
    await gavel.transaction(["bank_b"], work);
    await assert.rejects(gavel.transaction([], () => work().then(fail)), RangeError);
    assert.deepEqual(calls, []);
    await transfer(work);
    await assert.rejects(transfer(fail), RangeError);
    await gavel.transaction(banks, () => work().then(addA));
    await assert.rejects(gavel.transaction(banks, () => work().then(addA).then(fail)), RangeError);
    // This statement commits only if autocommit is on again.
    await addB();
    await expect(2, 11);
    assert.deepEqual([countXa(), statements.filter((text) => insertMarker.test(text)).length, warnings], [0, 2, []]);
  });
}

test("the order of the joins does not matter", async (t) => {
  const { gavel, addA, addB, calls, expect } = await openBank(t);
  for (const names of [[], banks]) {
    await gavel.transaction(names, () => addA().then(addB));
    await gavel.transaction(names, () => Promise.all([addB(), addA()]));
  }
  await expect(4, 4);
  assert.equal(listVotes(calls).filter((vote) => vote === "VOTE_COMMITTED").length, 4);
});

test("a key commits once, with a marker", async (t) => {
  const { gavel, id, addB, calls, countXa, expect } = await openBank(t);
  for (let i = 0; i < 2; i++) await gavel.transaction(["bank_b"], addB, { idempotencyKey: id });
  await expect(0, 1);
  assert.deepEqual([listVotes(calls), countXa()], [["VOTE_COMMITTED"], 0]);
});

test("the session keeps its state, and an open transaction stays open", async (t) => {
  const { gavel, run, b: { db }, addB, transfer, expect } = await openBank(t);
  const readState = async () => (await db.query("SELECT @@autocommit, @@wait_timeout, LAST_INSERT_ID(), CONNECTION_ID(), RELEASE_ALL_LOCKS()"))[0];
  for (const autocommit of [1, 0, 1]) {
    await run(`SET autocommit = ${autocommit}, last_insert_id = 7`);
    const before = await readState();
    await transfer();
    await assert.rejects(transfer(fail), RangeError);
    await gavel.transaction([], addB);
    assert.deepEqual(await readState(), before);
  }
  await gavel.transaction([], addB);
  await run("BEGIN").then(addB);
  await assert.rejects(gavel.transaction([], addB), /has an open transaction/);
  await expect(3, 7);
  await run("COMMIT");
  await expect(3, 8);
});

test("a text that commits is refused before it runs", async (t) => {
  const { gavel, run, addB, transfer, expect } = await openBank(t);
  for (const text of ["COMMIT AND CHAIN", "DO 1; BEGIN", "/*!50000 TRUNCATE missing */", "LOCK TABLES acct WRITE", "SET @a = 1, autocommit = 1"]) {
    const ignore = () => run(text).catch(() => undefined);
    await assert.rejects(gavel.transaction([], () => addB().then(ignore)), /only the end of the function/);
    await assert.rejects(transfer(ignore), /only the end of the function/);
  }
  await expect(0, 0);
});

test("texts that cannot commit work, also after a caught error", async (t) => {
  const { gavel, run, addA, addB, createProcedure, expect } = await openBank(t);
  const call = await createProcedure("SELECT SQL_CALC_FOUND_ROWS 1 UNION ALL SELECT 2 LIMIT 1");
  await gavel.transaction([], async () => {
    await assert.rejects(run("not SQL"));
    for (const text of ["SET @a = @@autocommit", "CREATE TEMPORARY TABLE t (n INT)", "DROP TEMPORARY TABLE t", "USE bank_b"]) await run(text);
    await call().then(() => run("DO IF(FOUND_ROWS() = 2, 0, refuse('22012'))")).then(addB).then(addA);
  });
  await expect(1, 1);
});

test("another database fails the join of a second one", async (t) => {
  const { gavel, run, addA, addB, expect } = await openBank(t);
  await assert.rejects(gavel.transaction([], () => addB().then(() => run("USE information_schema")).then(addA)), /current database has changed/);
  await expect(0, 0);
});

test("a hidden commit is reported, and the rest rolls back", async (t) => {
  for (const body of ["COMMIT", "DROP TABLE IF EXISTS missing", "SET autocommit = 1", "SET autocommit = 1; SET autocommit = 0"]) {
    const { gavel, addB, calls, transfer, createProcedure, expect } = await openBank(t);
    const call = await createProcedure(body);
    await assert.rejects(gavel.transaction([], () => addB().then(call), { retries: 1 }), isHazard);
    await assert.rejects(transfer(call), isHazard);
    assert.deepEqual(listVotes(calls), []);
    await assert.rejects(transfer(() => call().then(fail)), isHazard);
    await expect(0, 3);
  }
});

test("work after a hidden commit rolls back", async (t) => {
  const { run, increment, addB, transfer, createProcedure, expect } = await openBank(t);
  for (const body of [`COMMIT; ${increment}`, "SET autocommit = 1"]) {
    const call = await createProcedure(body);
    await assert.rejects(transfer(() => call().then(addB)), isHazard);
  }
  // The conflict would explain the lost guard.
  for (const next of [addB, () => run("SELECT refuse('40001')")]) {
    await run("SET sql_mode = 'NO_BACKSLASH_ESCAPES'");
    await assert.rejects(transfer(() => run("DO '\\'; COMMIT").then(next)), isHazard);
  }
  await expect(0, 4);
});

test("after a CALL, a lost session is a rollback only if the counts prove it", async (t) => {
  const { addB, transfer, after, createProcedure, expect } = await openBank(t);
  const [harmless, commits] = [await createProcedure("SET @unused = 1, @other = 2"), await createProcedure("START TRANSACTION")];
  after(/^CALL/, /^UPDATE/, faults.reply);
  await assert.rejects(transfer(() => harmless().then(addB)), (error) => !isHazard(error));
  after(/^CALL/, /^UPDATE/, faults.reply);
  await assert.rejects(transfer(() => commits().then(addB)), isHazard);
  after(/^CALL/, faults.reply);
  await assert.rejects(transfer(commits), isHazard);
  await expect(0, 2);
});

test("the client's own SET statements neither imitate nor hide a commit", async (t) => {
  const { gavel, addA, addB, createProcedure, expect } = await openBank(t);
  const refuse = await createProcedure("SIGNAL SQLSTATE '45000'");
  for (const [end, isExpected] of /** @type {const} */ ([["ROLLBACK", isConflict], ["COMMIT", isHazard]])) {
    const call = await createProcedure(end);
    // CHECK_IDLE follows the error, and LOCK follows the second join.
    await assert.rejects(gavel.transaction([], () => addB().then(refuse).catch(addA).then(call)), isExpected);
  }
  await expect(0, 1);
});

test("a routine's write fails loudly if the delegate turns out to be read-only", async (t) => {
  const intercept = async (_, __, forward) => {
    const answer = await forward();
    return new Response(JSON.stringify(await answer.json(), (_, at) => (at?.resource === "bank_b" ? { ...at, readOnly: true } : at)), answer);
  };
  const { gavel, increment, addA, createProcedure, expect } = await openBank(t, { intercept });
  const call = await createProcedure(increment);
  const transfer = () => gavel.transaction([], () => call().then(addA));
  await assert.rejects(transfer(), isConflict);
  await assert.rejects(transfer(), (error) => sqlstate(error) === "25006");
  await expect(0, 0);
});

test("a waiting CALL is interrupted, so its rollback is proven", async (t) => {
  const [{ b: { db }, transfer, after, createProcedure, expect }, other] = [await openBank(t, { size: 2 }), await createAccount()];
  const [call, rival] = [await createProcedure(other.increment), await db.getConnection()];
  await rival.query("BEGIN").then(() => rival.query(other.increment));
  await assert.rejects(transfer(() => new Promise((resolve) => {
    after(/^CALL/, () => resolve(undefined));
    call().catch(() => undefined);
  }).then(fail)), RangeError);
  await rival.rollback().then(() => rival.release());
  await expect(0, 0);
});

test("a deadlock that a procedure has swallowed is retryable", async (t) => {
  const [{ gavel, b: { db }, increment, addA, addB, createProcedure, expect }, other] = [await openBank(t, { size: 2 }), await createAccount()];
  const call = await createProcedure(`DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END; ${other.increment}; INSERT INTO acct VALUES ('x${other.id}', 0)`);
  for (const last of [() => undefined, addA]) {
    const winner = await db.getConnection();
    // The smaller transaction is the victim.
    for (const text of ["BEGIN", ...Array(9).fill(other.increment)]) await winner.query(text);
    await assert.rejects(gavel.transaction([], async () => {
      await addB();
      await Promise.all([gavel.detached(() => winner.query(increment)), call()]);
      await last();
    }), isConflict);
    await winner.rollback().then(() => winner.release());
  }
  await expect(0, 0);
  assert.deepEqual((await db.query(`SELECT 1 FROM acct WHERE id = 'x${other.id}'`))[0], []);
});

test("a connection that is lost before COMMIT rolls back", async (t) => {
  const { transfer, after, expect } = await openBank(t);
  for (const step of [/^SET autocommit = 0/, /\*\/ SAVEPOINT/, /GET_LOCK/, /^RELEASE SAVEPOINT/, insertRow, insertMarker]) {
    for (const fault of Object.values(faults)) {
      after(step, fault);
      await assert.rejects(transfer(), AbortedError, String(step));
      await expect(0, 0);
    }
  }
});

test("the marker decides after a connection that is lost at COMMIT", async (t) => {
  const { transfer, after, calls, expect } = await openBank(t);
  for (const [step, fault] of [[commit, faults.reply], [unlock, faults.request], [unlock, faults.reply]]) {
    after(insertMarker, step, fault);
    await transfer();
  }
  after(insertMarker, commit, faults.request);
  await assert.rejects(transfer(), (error) => error instanceof AbortedError && retryable(error));
  await expect(3, 3);
  assert.ok(!listVotes(calls).includes("VOTE_COMMITTED"));
});

test("a COMMIT in another session proves nothing", async (t) => {
  const { transfer, after, expect } = await openBank(t);
  after(insertMarker, commit, (command) => (command.sql = "ROLLBACK; DO RELEASE_ALL_LOCKS()"));
  await assert.rejects(transfer(), AbortedError);
  await expect(0, 0);
});

test("a lone COMMIT without a reply is in doubt, and a later loss is not", async (t) => {
  const [{ gavel, addB, after, expect }, warnings] = [await openBank(t), recordWarnings(t)];
  after(/^UPDATE/, commit, faults.reply);
  await assert.rejects(gavel.transaction([], addB), InDoubtError);
  after(/^SET autocommit = 1/, faults.request);
  await gavel.transaction([], addB);
  await expect(0, 2);
  assert.deepEqual(warnings, []);
});

test("a marker that fails or has no row is retryable, and the server is identified again", async (t) => {
  const { transfer, after, statements, expect } = await openBank(t);
  for (const change of [(text) => text.replace("@@sync_binlog = 1", "FALSE"), () => "DO 0"]) {
    after(insertMarker, (command) => (command.sql = change(command.sql)));
    await assert.rejects(transfer(), isConflict);
  }
  await transfer();
  await expect(1, 1);
  assert.equal(statements.filter((text) => text.includes("information_schema")).length, 3);
});

test("an old identity is read after a transfer, and never before a transaction", async (t) => {
  const { gavel, addB, transfer, statements } = await openBank(t);
  const count = (part) => statements.filter((text) => text.includes(part)).length;
  await gavel.transaction([], addB);
  const now = performance.now.bind(performance);
  t.mock.method(performance, "now", () => now() + 1000);
  await gavel.transaction([], addB);
  await transfer(async () => assert.equal(count("gavel.identity"), 1));
  assert.deepEqual([count("gavel.identity"), count("information_schema")], [2, 1]);
});

test("a late commit closes its connection", async (t) => {
  const { b: { db }, transfer, after, expect } = await openBank(t);
  const readSession = async () => (await db.query("SELECT CONNECTION_ID()"))[0];
  const [before, now] = [await readSession(), performance.now.bind(performance)];
  after(insertMarker, commit, () => t.mock.method(performance, "now", () => now() + 1000));
  await transfer();
  await expect(1, 1);
  assert.notDeepEqual(await readSession(), before);
});

test("a lost grant is requested again", async (t) => {
  let requests = 0;
  const { transfer, expect } = await openBank(t, { intercept: atGrant((answer) => Response.json(requests++ === 0 ? {} : answer)) });
  await transfer();
  await expect(1, 1);
});

test("without a grant, the rollback is certain", async (t) => {
  const { transfer, calls, expect } = await openBank(t, { patience: 100, intercept: atGrant(() => new Response("", { status: 502 })) });
  await assert.rejects(transfer(), (error) => error instanceof AbortedError && retryable(error));
  assert.equal(listVotes(calls).at(-1), "VOTE_NO");
  await expect(0, 0);
});

test("a grant for another server rolls back", async (t) => {
  const { transfer, expect } = await openBank(t, { intercept: atGrant((answer) => (answer.grant.at.identity.system = "1", Response.json(answer))) });
  await assert.rejects(transfer(), /at another server/);
  await expect(0, 0);
});

test("the coordinator's marker stops a late client", async (t) => {
  const direct = await startProxies(t, (_, __, forward) => forward());
  const intercept = atGrant(async (answer, { transactionId, delegate }) => {
    const body = JSON.stringify({ transactionId, votes: [{ branch: delegate, vote: "VOTE_UNKNOWN" }] });
    const request = { method: "POST", headers: { "content-type": "application/json" }, body };
    await Promise.all(direct.map((url) => globalThis.fetch(`${url}/gavel.v1.TransactionService/CommitTransaction`, request)));
    return Response.json(answer);
  });
  const { transfer, expect } = await openBank(t, { intercept });
  await assert.rejects(transfer(), (error) => isConflict(error) && /stopped waiting/.test(String(error)));
  await expect(0, 0);
});

test("a committed marker is never reported as a rollback", async (t) => {
  const refusal = { code: "aborted", details: [{ type: "google.rpc.ErrorInfo", debug: { reason: "PRESUMED_ABORT" } }] };
  const answers = [Response.json(refusal, { status: 409 })];
  const { transfer, expect } = await openBank(t, {
    patience: 1000,
    intercept: async (_, body, forward) =>
      listVotes([body]).includes("VOTE_COMMITTED") ? forward().then(() => answers.pop() ?? new Response("", { status: 502 })) : undefined,
  });
  recordWarnings(t);
  await assert.rejects(transfer(), isHazard);
  await assert.rejects(transfer(), InDoubtError);
  await expect(2, 2);
});

test("a coordinator that cannot grant leads to XA, until it can", async (t) => {
  let isOld = true;
  const intercept = async (_, body, forward) => {
    if (!isOld) return undefined;
    assert.equal(body.delegate, undefined);
    const answer = await forward();
    return new Response(JSON.stringify(await answer.json(), (key, value) => (key === "mayDelegate" ? undefined : value)), answer);
  };
  const { gavel, addA, addB, transfer, countXa, expect } = await openBank(t, { intercept });
  await gavel.transaction(banks, () => addB().then(addA));
  await assert.rejects(transfer(), (error) => isConflict(error) && /cannot grant/.test(String(error)));
  await transfer();
  assert.equal(countXa(), 2);
  isOld = false;
  await transfer();
  await transfer();
  assert.equal(countXa(), 3);
  await expect(4, 4);
});
