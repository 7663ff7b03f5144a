// Runs the test vectors that all scanners of effects share.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { URL } from "node:url";
import { ScannedText } from "../dist/core/effects.js";
import { findToken } from "../dist/mysql/text.js";
import { dialect } from "../dist/postgres/helpers.js";

for (const [name, scanner] of Object.entries({ postgres: dialect, mysql: { ...dialect, findToken, isMysql: true } })) {
  test(`effects match the vectors for ${name}`, () => {
    const { effects } = JSON.parse(readFileSync(new URL("../../testdata/effects.json", import.meta.url), "utf8"));
    assert.ok(effects.length > 0);
    for (const { text, want = [] } of effects.filter(({ only = name }) => only === name)) {
      const found = new ScannedText(text, scanner).effects.map((effect) => `${effect.kind} ${effect.name}`.trim());
      // This client tracks the values that a text recalls in other modules.
      assert.deepEqual([...new Set(found)].sort(), want.filter((effect) => effect !== "recalls"), text);
    }
  });
}
