// Runs the SQL scanners on texts of 16 MB. The small heap ends a scanner that copies the parts of a text, and a scanner that
// needs quadratic time does not finish.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { URL } from "node:url";
import { isMainThread, Worker } from "node:worker_threads";

import { ScannedText } from "../dist/core/effects.js";
import { BlockInterceptor } from "../dist/libraries/route.js";
import { KEEPS, PLAIN } from "../dist/mysql/branch-sql.js";
import * as mysql from "../dist/mysql/text.js";
import { SessionVariables } from "../dist/mysql/variables.js";
import { findAssignments } from "../dist/postgres/assignments.js";
import { dialect } from "../dist/postgres/helpers.js";
import * as postgres from "../dist/postgres/opening.js";
import { SequenceTracker } from "../dist/postgres/sequences.js";
import { trackSavepoints } from "../dist/postgres/tags.js";

const fill = (piece) => piece.repeat(2 ** 24 / piece.length);
const json = String.raw`{\"a@b\": \"it\'s; \\\\ ROW_COUNT() lastval()\"}, `;

function scanEffects(part, scanner) {
  const scanned = new ScannedText(`SELECT ${part} + f(1) FOR UPDATE`, scanner);
  assert.deepEqual([scanned.effects, scanned.listCalls()], [[{ kind: "locks", name: "" }], ["f"]]);
}

function scanMysql(part) {
  scanEffects(part, { ...dialect, findToken: mysql.findToken, isMysql: true });
  const statements = mysql.split(`SAVEPOINT ${part} a; DO ROW_COUNT()`);
  assert.deepEqual(statements.map((statement) => mysql.parseSavepoint(statement)?.name), ["a", undefined]);
  assert.ok(mysql.findEffect(statements) === PLAIN && !statements.some(mysql.maySetIsolation));
  const text = `SET @a = ${part} + FOUND_ROWS()`;
  assert.equal(mysql.findEffect(mysql.split(text)), KEEPS);
  const { reads, writes } = new SessionVariables(assert.fail).describeUsage([text], [], false);
  assert.deepEqual([[...reads], [...writes]], [["FOUND_ROWS"], ["SHOW WARNINGS", "@`a`", "ROW_COUNT"]]);
  assert.equal(mysql.parseAutocommit(text) ?? new BlockInterceptor(Object(), Object()).intercept(text), undefined);
}

async function scanPostgres(part) {
  scanEffects(part, dialect);
  const lead = new postgres.Lead(`SET a.b = ${part}; LOCK t; SELECT 1`);
  assert.deepEqual([lead.locks, lead.hasQuery, lead.setsMode, lead.setsSerializable, lead.beforeCursor(false)?.length], [true, true, false, false, 2]);
  const commands = [];
  trackSavepoints(Object({ record: (command) => commands.push(command) }), ["SAVEPOINT"], `SAVEPOINT ${part} a`);
  assert.deepEqual(commands, [{ tag: "SAVEPOINT", name: "a" }]);
  assert.deepEqual(findAssignments(`SET LOCAL a.b = ${part}; SELECT set_config('a.c', ${part}, true)`, []).map(({ name }) => name), ["a.b", "a.c"]);
  assert.equal(await new SequenceTracker(assert.fail).record(`INSERT INTO t VALUES (${part})`, [], [{ holds: 1 }]), undefined);
}

if (isMainThread) {
  test("the name of a savepoint may be quoted", () => {
    assert.deepEqual(mysql.parseSavepoint("release savepoint `A b`"), { tag: "RELEASE", name: "a b" });
  });
  test("the scanners take huge texts", async () => {
    const worker = new Worker(new URL(import.meta.url), { resourceLimits: { maxOldGenerationSizeMb: 160 } });
    assert.deepEqual(await once(worker, "exit"), [0]);
  });
} else {
  const common = [() => `'${fill("it''s so")}'`, () => `/* ${fill("* ';")} */`, () => `-- ${fill("';")}\n`, () => fill("a")];
  for (const part of [...common, () => `'${fill(json)}'`, () => `\`${fill("\\'")}\``]) scanMysql(part());
  for (const part of [...common, () => `E'${fill(json)}'`, () => `"${fill("a'")}"`, () => `$a$${fill("$b';")}$a$`]) await scanPostgres(part());
}
