// Runs the test vectors that all SQL scanners share.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { URL } from "node:url";
import { Lead } from "../dist/postgres/opening.js";

test("leads match the vectors", () => {
  const { leads } = JSON.parse(readFileSync(new URL("../../testdata/leads.json", import.meta.url), "utf8"));
  assert.ok(leads.length > 0);
  for (const { text, fill = "", times = 0, ...want } of leads) {
    const lead = new Lead(text.replace("…", () => fill.repeat(times)));
    for (const name of ["hasQuery", "locks", "assignsNumber", "setsMode"]) {
      assert.equal(lead[name], want[name] ?? false, `${name} of ${text}`);
    }
  }
});
