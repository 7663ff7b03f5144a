// How the client understands a coordinator. integration/clients runs the tests with real databases.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import fs, { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import test from "node:test";
import { inspect, promisify } from "node:util";
import { runInNewContext } from "node:vm";

import {
  AbortedError, connect, Gavel, GavelError, HeuristicError, InDoubtError, LockLostError, RefusedError, retryable, sqlstate,
} from "@gavel-tx/client";

import { emitWarning } from "../dist/base/errors.js";
import { Coordinators } from "../dist/transport/coordinators.js";
import { SecurePool } from "../dist/transport/credentials.js";
import { FailureReporter } from "../dist/transport/failures.js";
import * as sql from "../dist/postgres/statements.js";
import {
  aborted, begun, committed, coordinator, forbidden, granted, heuristic, id, lockLost, lost, notFound, outcome, standby,
} from "./coordinator.mjs";

const debit = { resource: "bank_a", sql: "UPDATE acct SET bal = bal - $1", args: [30] };
const transaction = { transactionId: id, outcome: "OUTCOME_COMMITTED" };
const both = ["bank_a", "bank_b"];
const client = (...coordinators) => connect({}, { url: coordinators.map((c) => c.url) });

test("a lost answer is asked for with the same key", async (t) => {
  const c = await coordinator(t, lost, standby, committed);
  assert.equal((await client(c).execute([debit])).id, id);
  assert.equal(c.calls.length, 3);
  assert.equal(new Set(c.calls.map(([, request]) => request.idempotencyKey)).size, 1);
});

test("a closed client keeps no connection of KeepAlive", { timeout: 60_000 }, async (t) => {
  const server = createServer({ keepAliveTimeout: 0 }, (request, response) => {
    if (request.url?.endsWith("KeepAlive")) server.emit("keepalive", response);
    else response.setHeader("Gavel-Call", "tracked").end(JSON.stringify(begun()[1]));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  const coordinators = new Coordinators([`http://127.0.0.1:${port}`], undefined, undefined);
  const held = once(server, "keepalive");
  await coordinators.call("BeginTransaction", {}, { attempt: 60_000, start: 0, total: 0 });
  const [response] = await held;
  const closed = once(response.socket, "close");
  coordinators.close();
  response.end("{}");
  await closed;
});

test("a warning works with the Error class of a sandbox", async () => {
  const [warned, original] = [once(process, "warning"), Error];
  globalThis.Error = runInNewContext("Error");
  try {
    emitWarning("what", "why");
  } finally {
    globalThis.Error = original;
  }
  assert.equal(String((await warned)[0]), "GavelWarning: what: why");
});

test("a repetition in a group has no id", async (t) => {
  const c = await coordinator(t, lost, [200, { transaction: { outcome: "OUTCOME_COMMITTED" } }]);
  assert.equal((await client(c).execute([debit], { group: true })).id, "");
  await client(c).execute([debit]);
  assert.deepEqual(c.calls.map(([, request]) => request.group), [true, true, undefined]);
});

test("a refusal settles only a first call", async (t) => {
  const first = await coordinator(t, forbidden);
  await assert.rejects(client(first).execute([debit]), RefusedError);
  assert.equal(first.calls.length, 1);
  await client(await coordinator(t, lost, forbidden, committed)).execute([debit]);
  const hasty = connect({}, { url: (await coordinator(t, lost, forbidden)).url, patience: 100 });
  await assert.rejects(hasty.execute([debit], { key: "order 7", timeout: 100 }), { name: "InDoubtError", key: "order 7" });
});

test("values keep their types", async (t) => {
  const values = [{ int64: "7" }, { int64: "9007199254740993" }, { bytes: "AQI=" }, { text: "x" }, { null: null }, {}];
  const results = [{ rowsAffected: "1", columns: [..."abcdef"], rows: [{ values }] }];
  const c = await coordinator(t, [200, { transaction, results, pendingResources: ["bank_b"] }]);
  const args = [null, true, 2 ** 40, 0.5, Uint8Array.of(1), "x"];
  const done = await client(c).execute([{ resource: "bank_a", sql: "…", args, expectRows: 1 }]);
  assert.deepEqual(done.pending, ["bank_b"]);
  const row = { a: 7, b: 9007199254740993n, c: Buffer.of(1, 2), d: "x", e: null, f: null };
  assert.deepEqual(done.results, [{ rowCount: 1, rows: [row] }]);
  const sent = [{}, { bool: true }, { int64: String(2 ** 40) }, { double: 0.5 }, { bytes: "AQ==" }, { text: "x" }];
  assert.deepEqual(c.calls[0][1].statements[0].args, sent);
});

test("a transaction commits when its function has ended", async (t) => {
  const c = await coordinator(t, begun({ ask: true }), begun(), lost, [200, { transaction, pendingResources: ["bank_a"] }]);
  const done = await client(c).transaction(both, async (tx) => {
    assert.match((await tx.beginStatements("bank_a")).join("; "), /gavel\.branch', 'g\.1'/);
    assert.match((await tx.prepareStatements("bank_a")).join("; "), /; PREPARE TRANSACTION 'g.1'$/);
    return tx;
  });
  assert.deepEqual(done.pending, ["bank_a"]);
  assert.deepEqual(c.methods(), ["BeginTransaction", "EnlistBranch", "CommitTransaction", "CommitTransaction"]);
  assert.equal(c.calls[1][1].preparing, true);
  assert.deepEqual(c.calls[2][1].votes, [{ branch: 2, vote: "VOTE_READ_ONLY" }]);
});

test("a transaction rolls back if its function throws", async (t) => {
  const c = await coordinator(t, begun(), [200, {}]);
  await assert.rejects(client(c).transaction(both, () => Promise.reject(new RangeError("no"))), RangeError);
  assert.deepEqual(c.methods(), ["BeginTransaction", "RollbackTransaction"]);
});

test("options are checked before the first call", async (t) => {
  const c = await coordinator(t, committed);
  /** @type {object[]} */
  const wrong = [{ retries: -1 }, { retries: NaN }, { isolation: "serializable; COMMIT" }];
  for (const options of wrong) await assert.rejects(client(c).transaction(both, async () => {}, options), TypeError);
  await assert.rejects(client(c).execute([debit], { key: "order 7", retries: 1 }), TypeError);
  assert.deepEqual(c.calls, []);
});

test("a retry of execute is a new transaction", async (t) => {
  const c = await coordinator(t, aborted, committed);
  await client(c).execute([debit], { retries: 1, isolation: "repeatable read" });
  assert.equal(new Set(c.calls.map(([, request]) => request.idempotencyKey)).size, 2);
  assert.equal(c.calls[1][1].isolation, "ISOLATION_REPEATABLE_READ");
});

test("the SQLSTATE is found in a wrapped error, and nowhere else", () => {
  const conflict = Object.assign(new Error(), { code: "40001" });
  const cycle = new Error();
  cycle.cause = cycle;
  assert.equal(retryable(new Error("", { cause: conflict })), true);
  assert.equal(retryable(new Error("", { cause: new InDoubtError("", { cause: conflict }) })), false);
  for (const error of [cycle, null, "40001", { code: "EPIPE", errno: -32 }, { code: "P2025", clientVersion: "7" }]) {
    assert.equal(sqlstate(error), "");
  }
});

test("a lock ends when the coordinator refuses its renewal", async (t) => {
  const c = await coordinator(t, granted, lockLost, [200, {}]);
  const gavel = client(c);
  await gavel.lock("report", async ({ token, signal }) => {
    assert.equal(token, 2n ** 60n + 1n);
    await assert.rejects(gavel.lock("report", async () => {}), /held by the caller/);
    await assert.rejects(gavel.execute([debit]), /cannot check the token/);
    if (!signal.aborted) await once(signal, "abort");
    await assert.rejects(gavel.transaction(both, async () => {}), LockLostError);
  }, { ttl: 1000 });
  assert.deepEqual([...new Set(c.methods())], ["AcquireLock", "RenewLock", "ReleaseLock"]);
});

test("a lock without an answer is released", async (t) => {
  const c = await coordinator(t, lost, forbidden, [200, {}]);
  await assert.rejects(client(c).lock("report", async () => assert.fail()), RefusedError);
  assert.deepEqual(c.methods(), ["AcquireLock", "AcquireLock", "ReleaseLock"]);
});

test("each outcome has its own error", async (t) => {
  for (const [error, ...answers] of [
    [AbortedError, aborted], [HeuristicError, heuristic], [InDoubtError, lost], [InDoubtError, forbidden],
    [AbortedError, notFound, outcome("ROLLED_BACK")],
    [HeuristicError, forbidden, outcome("UNKNOWN"), outcome("HEURISTIC_HAZARD")],
  ]) {
    const { url } = await coordinator(t, begun(), ...answers);
    await assert.rejects(connect({}, { url, patience: 500 }).transaction(both, async () => {}), (e) => {
      assert.ok(e instanceof GavelError);
      assert.deepEqual([e.constructor, e.id], [error, id]);
      return true;
    });
  }
  await client(await coordinator(t, begun(), forbidden, committed)).transaction(both, async () => {});
});

test("a standby's refusal after the time is over still leads to the owner", async (t) => {
  const [first, owner] = [await coordinator(t, standby), await coordinator(t, committed)];
  await connect({}, { url: [first.url, owner.url], connectTimeout: 1 }).execute([debit]);
  await assert.rejects(connect({}, { url: [first.url, first.url], connectTimeout: 1 }).execute([debit]), RefusedError);
  assert.deepEqual([first.calls.length, owner.calls.length], [3, 1]);
});

test("calls follow the coordinator that serves", async (t) => {
  const [first, owner] = [await coordinator(t, standby), await coordinator(t, committed)];
  const gavel = connect({}, { url: [first.url, owner.url], token: "secret" });
  await gavel.wait(id);
  await gavel.wait(id);
  assert.deepEqual([first.calls.length, owner.tokens], [1, ["Bearer secret", "Bearer secret"]]);
  first.close();
  await client(first, owner).execute([debit]);
  await assert.rejects(connect({}, { url: first.url, connectTimeout: 100 }).execute([debit]), { retryable: true });
  assert.throws(() => connect({}, { url: "localhost:7441" }), TypeError);
});

test("import and require return the same classes", async () => {
  const [required, imported] = [createRequire(import.meta.url)("@gavel-tx/client"), await import("@gavel-tx/client")];
  assert.equal(required.Gavel, Gavel);
  for (const name of Object.keys(required)) assert.equal(imported[name], required[name]);
});

test("a token provider that fails after a lost commit leaves the outcome in doubt", async (t) => {
  const c = await coordinator(t, begun(), lost);
  const tokenProvider = () => (c.calls.length < 2 ? "secret" : Promise.reject(new TypeError("no token")));
  await assert.rejects(connect({}, { url: c.url, tokenProvider, patience: 100 }).transaction(both, async () => {}), InDoubtError);
});

test("a commit is retried while the token is missing", async (t) => {
  const [c, tokens] = [await coordinator(t, begun(), committed), ["first", ""]];
  await connect({}, { url: c.url, tokenProvider: () => tokens.shift() ?? "second" }).transaction(both, async () => {});
  assert.deepEqual(c.methods(), ["BeginTransaction", "CommitTransaction"]);
});

test("the outcome of another transaction is ignored", async (t) => {
  const others = JSON.parse(JSON.stringify([committed, aborted]).replaceAll(id, "other"));
  const c = await coordinator(t, begun(), ...others, committed);
  await client(c).transaction(both, async () => {});
  assert.equal(c.calls.length, 4);
});

test("a failed reload of certificates is retried", (t) => {
  const directory = fs.mkdtempSync(`${tmpdir()}/gavel`);
  t.after(() => fs.rmSync(directory, { recursive: true }));
  fs.writeFileSync(`${directory}/ca.pem`, "first");
  const pool = new SecurePool(directory);
  const first = pool.agent();
  fs.writeFileSync(`${directory}/ca.pem`, "renewed");
  t.mock.method(fs, "readFileSync", () => assert.fail("too many open files"), { times: 1 });
  assert.deepEqual([pool.agent() === first, pool.agent() === first], [true, false]);
});

test("the wait for a fence has the tag and the time limit", () => {
  const guard = sql.guardBranch(id, { preparedName: "g.1" }, 1, [{ name: "report", token: 7n, log: "" }]);
  assert.match(JSON.stringify(guard), /statement_timeout.*pg_advisory_xact_lock_shared.*check_fence/);
});

test("a gateway's response grants no lock", async (t) => {
  const c = await coordinator(t, [200, { status: "maintenance" }], granted);
  assert.equal(await client(c).lock("report", async ({ token }) => token), 2n ** 60n + 1n);
});

test("wait leaves a plain commit in doubt", async (t) => {
  const { url } = await coordinator(t, committed);
  await assert.rejects(connect({}, { url }).wait(""), InDoubtError);
});

test("connect needs no coordinator for one database, and inner transactions join without pools", async (t) => {
  const { url, calls } = await coordinator(t, forbidden);
  const gavel = connect(undefined, { url, plainCommit: undefined });
  await gavel.transaction(["bank_a"], async (outer) => assert.equal(await gavel.transaction([], async (inner) => inner), outer));
  assert.deepEqual(calls, []);
  await assert.rejects(connect({}, { url, plainCommit: false }).transaction(["bank_a"], async () => {}), RefusedError);
  assert.throws(() => connect(/** @type {{}} */ ({ url })), /second argument of connect/);
});

test("the constructor is refused", () => {
  for (const args of [[], [{ plainCommit: true }]]) assert.throws(() => Reflect.construct(Gavel, args), /use connect/);
});

test("the SQL of a branch matches the common vectors", () => {
  const vectors = JSON.parse(readFileSync(new URL("../../testdata/branch_sql.json", import.meta.url), "utf8"));
  for (const v of vectors.tags) assert.deepEqual(sql.tagKeys(v.transactionId), v.keys);
  for (const v of vectors.limits) assert.equal(sql.serverLimit(v.leftMillis), v.limit);
  for (const v of vectors.identities) assert.equal(sql.registeredIdentity(v.branch), v.registered);
  for (const v of vectors.evidence) assert.deepEqual(sql.parseEvidence([v.check, [v.position]]), v.evidence);
  for (const v of vectors.substitutions) assert.equal(sql.substituteLiterals(v.text, v.literals), v.sql);
});

test("a plain transaction that blocks the event loop still times out", async (t) => {
  const gavel = connect({}, { url: (await coordinator(t, forbidden)).url });
  const block = async () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5);
  await assert.rejects(gavel.transaction([], block, { timeout: 1 }), { reason: "TRANSACTION_EXPIRED" });
});

test("close sends one bounded failure report once", async (t) => {
  const [first, owner, last] = await Promise.all([standby, lost, standby].map((answer) => coordinator(t, answer)));
  const coordinators = new Coordinators([first.url, owner.url, last.url], undefined, undefined);
  const notify = coordinators.notify.bind(coordinators);
  const { mock } = t.mock.method(coordinators, "notify", (method, request) => notify(method, request, 600_000));
  const reporter = new FailureReporter(coordinators);
  for (let i = 0; i <= 100; i++) reporter.record({ resource: `bank_${i % 100}`, sqlstate: "42501" }, true);
  await reporter.close();
  await assert.rejects(async () => await mock.calls[0].result, /no answer/);
  const [[, { failures }]] = owner.calls;
  assert.deepEqual(failures[0], { resource: "bank_0", sqlstate: "42501", count: 2, begun: 2 });
  assert.deepEqual([failures.length, owner.calls.length, last.calls.length, coordinators.failures], [64, 1, 0, 0]);
});

test("failure reports do not keep the process alive", async (t) => {
  const silent = createServer();
  await once(silent.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    silent.closeAllConnections();
    silent.close();
  });
  const { port } = /** @type {import("node:net").AddressInfo} */ (silent.address());
  const program = `
    const coordinators = new (require("./transport/coordinators.js").Coordinators)(["http://127.0.0.1:${port}"]);
    new (require("./transport/failures.js").FailureReporter)(coordinators).record({ resource: "bank_a", sqlstate: "" }, false);
    assert(!process.getActiveResourcesInfo().includes("Timeout"));
    coordinators.notify("ReportFailures", {}, 3_600_000);`;
  await promisify(execFile)(process.execPath, ["-e", program], { cwd: new URL("../dist", import.meta.url), timeout: 120_000 });
});

test("errors do not show the credentials of a URL", async (t) => {
  const address = new URL((await coordinator(t, lost)).url).host;
  const hidesSecret = (error) => !inspect(error, { depth: null }).includes("s3cret");
  for (const start of ["ftp://app:s3cret", "app:s3cret", "http://app:s3cret/", "http://app:s3cret,x"]) {
    assert.throws(() => connect({}, { url: `${start}@${address}` }), hidesSecret);
  }
  const url = `http://app:s3cret@${address}`;
  assert.throws(() => connect({}, { url, tls: {} }), hidesSecret);
  await assert.rejects(connect({}, { url }).wait(id, { patience: 0 }), hidesSecret);

  const gavel = client(await coordinator(t, begun()));
  const answerWithError = async () => ({ status: 500, headers: new Headers(), url });
  for (const send of [fetch, answerWithError]) {
    const failed = gavel.transaction(both, () => gavel.wrapFetch(send)(url).catch(() => undefined));
    await assert.rejects(failed, (error) => error instanceof AbortedError && hidesSecret(error.message));
  }
});
