import assert from "node:assert/strict";
import { test } from "node:test";

import { ScannedText } from "../dist/core/effects.js";
import { Catalog } from "../dist/postgres/catalog.js";
import { dialect } from "../dist/postgres/helpers.js";

const listNames = (count, format) => Array.from({ length: count }, (_, i) => format(String(i)));

async function loadCatalog(...rows) {
  const catalog = new Catalog();
  await catalog.refresh(async () => Object({ rows: [["", "version", "1"], ...rows] }));
  return catalog;
}

test("a role that may not read the catalog keeps the earlier result", async () => {
  const catalog = await loadCatalog(["lock_order", "locks", ""], ["", "name", "app.tenant"]);
  const reports = [{ rows: [], error: Object.assign(new Error("permission denied"), { code: "42501", severity: "ERROR" }) }, { rows: [] }];
  await catalog.refresh(async () => Object(reports.shift()));
  const scanned = new ScannedText("SELECT lock_order()", dialect);
  catalog.addEffects(scanned);
  assert.deepEqual(scanned.effects.map(({ kind }) => kind), ["sets", "locks"]);
  assert.ok(catalog.listWatched("", [])?.includes("app.tenant"));
});

test("new names replace the names that were read longest ago", () => {
  const catalog = new Catalog();
  for (const name of listNames(3000, (i) => `app.n${i}`)) catalog.recordReads(`SELECT current_setting('app.tenant'), current_setting('${name}')`);
  const watched = catalog.listWatched("", []) ?? [];
  assert.deepEqual(["app.tenant", "app.n2999", "app.n0"].map((name) => watched.includes(name)), [true, true, false]);
});

test("each word of a text is watched, unless the names are too many", async () => {
  const [catalog, words] = [await loadCatalog(["", "name", "claims."]), listNames(3000, (i) => `w${i}.`)];
  const watched = catalog.listWatched("SELECT apply($1)", [[...words, "app.tenant", "role"]]);
  assert.deepEqual(["app.tenant", "claims.role"].map((name) => watched?.includes(name)), [true, true]);
  assert.equal(catalog.listWatched("SELECT set_config(a || b, '', true) FROM unnest($1) a, unnest($1) b", [words]), undefined);
});
