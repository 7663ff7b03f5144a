// What the client writes to standard error. Each test needs a new process.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import test from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { aborted, begun, committed, coordinator, heuristic, id, lost } from "./coordinator.mjs";

async function readLog(url, program, env = {}) {
  const client = JSON.stringify(fileURLToPath(new URL("../dist/index.js", import.meta.url)));
  const text = `const gavel = require(${client}).connect({}, { url: "${url}", patience: 0 }); ${program}`;
  return (await promisify(execFile)(process.execPath, ["-e", text], { env: { ...process.env, ...env } })).stderr;
}

test("register warns only on a runtime that loses the context", async (t) => {
  const [{ url }, register] = [await coordinator(t), "gavel.register({}).register({});"];
  assert.equal(await readLog(url, register), "");
  const loseContext = 'process.versions.bun = "1.3.14"; async_hooks.AsyncLocalStorage.prototype.getStore = () => undefined;';
  assert.equal((await readLog(url, register + loseContext)).match(/Bun 1\.3\.14 loses the transaction.*return await/g)?.length, 1);
});

test("each outcome has one debug line", async (t) => {
  const { url } = await coordinator(t, ...[committed, aborted, heuristic, lost].flatMap((end) => [begun(), end]));
  const run = '.then(() => gavel.transaction(["bank_a"], (tx) => tx.name("bank_a"))).catch(() => undefined)';
  const log = await readLog(url, `Promise.resolve()${run.repeat(4)}`, { NODE_DEBUG: "gavel" });
  const lines = [...log.matchAll(/transaction ended: id=(\S+) outcome=(\w+) duration_ms=\d+$/gm)];
  assert.deepEqual(lines.map((line) => line.slice(1)), ["committed", "rolled_back", "heuristic", "unknown"].map((outcome) => [id, outcome]));
});
