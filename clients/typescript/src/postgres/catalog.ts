// A text does not show what its functions and triggers do, or which settings the database's code reads. The catalog does.
import { sqlstate } from "../base/errors.js";
import type { Effect, ScannedText } from "../core/effects.js";
import * as text from "./branch-sql.js";
import type { TryStatements } from "./sequence-catalog.js";
import { fillText } from "./statements.js";

// The catalog is read at most once in this many milliseconds.
const refreshInterval = 1000;
const insufficientPrivilege = "42501";
// A program can compute any number of names, so only the latest ones stay.
const maxReadNames = 1000;
// The limit for the names that the prefixes and the words of one text can form.
const maxComposedNames = 1_000_000;
const mayReadSetting = /current_setting|\bSHOW\b/i;
const settingName = new RegExp(text.SETTING_NAME_PATTERN, "gi");
const quotedName = new RegExp(text.QUOTED_NAME_PATTERN, "gi");
const ignoredSetting = new RegExp(`^(?:${text.IGNORED_SETTING_PATTERN})`);
const validName = /^[a-z_]\w*(?:\.[a-z_]\w*)*$/;
const catalogs = new WeakMap<object, Catalog>();

/** What one pool knows about the code in its database. */
export class Catalog {
  #version = "";
  #readAt = -Infinity;
  // The effects of each function and table. The key * is for all texts.
  #effects = new Map<string, Effect[]>();
  #namesInCode: string[] = [];
  readonly #namesInStatements = new Set<string>();

  static of(pool: object): Catalog {
    const catalog = catalogs.get(pool) ?? new Catalog();
    catalogs.set(pool, catalog);
    return catalog;
  }

  get isStale(): boolean {
    return performance.now() - this.#readAt >= refreshInterval;
  }

  /** Reads the catalog within a branch. It takes the snapshot. */
  async refresh(run: TryStatements): Promise<void> {
    // Other branches use the previous result meanwhile, if there is one.
    if (this.#version) this.#readAt = performance.now();
    const [known, undo] = [this.#version, [text.UNDO_READ, text.END_READ]];
    const { rows, error } = await run(text.BEGIN_READ, text.PREPARE_CATALOG_READ, text.LIFT_TIMEOUT, fillText(text.READ_CATALOG, known), ...undo);
    if (error) {
      const failure = sqlstate(error) === insufficientPrivilege ? (await run(...undo)).error : error;
      if (failure) throw failure;
      // Only the current role may lack the permission, so the earlier result stays.
      this.#version = "unreadable";
      this.#effects.set("*", [{ kind: "sets", name: "" }]);
    } else {
      const version = rows.find(([, kind]) => kind === "version")?.[2] ?? "";
      if (version !== known) this.#load(version, rows);
    }
    this.#readAt = performance.now();
  }

  /** Adds the effects of the functions that a text calls, and of the tables that it writes. */
  addEffects(scanned: ScannedText): void {
    if (this.#effects.size === 0) return;
    for (const key of ["*", ...scanned.writtenTables]) scanned.effects.push(...(this.#effects.get(key) ?? []));
    // A list of columns looks like the arguments of a call.
    const called = scanned.listCalls().flatMap((key) => (scanned.writtenTables.has(key) ? [] : (this.#effects.get(key) ?? [])));
    scanned.effects.push(...called);
    scanned.hidesTables = called.some(({ kind }) => kind === "locks" || kind === "changes");
  }

  /** Remembers the settings that a statement of the program reads. */
  recordReads(statement: string): void {
    if (!mayReadSetting.test(statement)) return;
    const names = this.#namesInStatements;
    for (const name of listSettingNames(statement)) {
      names.delete(name);
      names.add(name);
    }
    for (const oldest of names) {
      if (names.size <= maxReadNames) break;
      names.delete(oldest);
    }
  }

  /** Returns the settings that matter if a text changes them without showing their names, or undefined if they are too many. */
  listWatched(statement: string, parameters: readonly unknown[]): string[] | undefined {
    const known = [...this.#namesInCode, ...this.#namesInStatements, ...listSettingNames(statement)];
    const quoted = [statement, ...parameters.flat().filter((value) => typeof value === "string")]
      .flatMap((source) => [...source.matchAll(quotedName)].map(([, word = ""]) => word.toLowerCase()));
    const words = [...new Set(quoted)];
    // In other texts, a word with a final dot is data.
    const prefixes = [...new Set([...known, ...(/set_config/i.test(statement) ? words : [])])].filter((name) => name.endsWith("."));
    if (prefixes.length * words.length > maxComposedNames) return undefined;
    const names = [...known, ...words.filter((word) => word.includes(".")), ...prefixes.flatMap((prefix) => words.map((word) => prefix + word))];
    return [...new Set(["role", "search_path", ...names])].filter((name) => validName.test(name) && !ignoredSetting.test(name));
  }

  #load(version: string, rows: (string | null)[][]): void {
    [this.#version, this.#effects, this.#namesInCode] = [version, new Map<string, Effect[]>(), []];
    for (const [key, kind, name] of rows.map((row) => row.map((field) => field ?? "") as [string, string, string])) {
      if (kind === "name") this.#namesInCode.push(name);
      else if (key) this.#effects.set(key, [...(this.#effects.get(key) ?? []), { kind, name }]);
    }
  }
}

function listSettingNames(statement: string): string[] {
  return [...statement.matchAll(settingName)].map(([, first, second = ""]) => (first ?? second).toLowerCase());
}
