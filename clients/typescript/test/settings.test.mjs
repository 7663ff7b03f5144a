// Runs the test vectors that all scanners of settings share.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { URL } from "node:url";
import { findAssignments } from "../dist/postgres/assignments.js";

test("assignments match the vectors", () => {
  const { settings } = JSON.parse(readFileSync(new URL("../../testdata/settings.json", import.meta.url), "utf8"));
  assert.ok(settings.length > 0);
  for (const { text, fill = "", times = 0, parameters = [], want = [] } of settings.filter(({ style }) => !style)) {
    const found = findAssignments(text.replace("…", () => fill.repeat(times)), parameters);
    assert.deepEqual(found.map(({ scope, name }) => [scope, name]), want, text);
  }
});
