// Runs the test vectors that all SQL scanners share.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { URL } from "node:url";
import * as sql from "../dist/mysql/branch-sql.js";
import { findEffect, split } from "../dist/mysql/text.js";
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

test("statements of MySQL and MariaDB match the vectors", () => {
  const vectors = JSON.parse(readFileSync(new URL("../../testdata/mysql_statements.json", import.meta.url), "utf8")).statements;
  assert.ok(vectors.length > 0);
  for (const { text, effect, only } of vectors) {
    for (const server of only ? [only] : ["mariadb", "mysql"]) {
      const statements = split(text, server === "mariadb");
      assert.equal(findEffect(statements), Object(sql)[effect], `the effect of ${text} at ${server}`);
    }
  }
});
