// lastval() and currval() return the session's latest value of a sequence, and no statement can restore an earlier value. So a
// statement fails if it would read the value of another borrower. The texts show which tables and sequences were used.
import { matchOutsideQuotes } from "../base/scanner.js";
import { SessionValues } from "../core/borrowers.js";
import type { Borrower } from "../core/context.js";
import { findToken } from "./opening.js";
import { fillText } from "./statements.js";

const identifier = String.raw`(?:"[^"]{1,63}"|[^\s"'.,;()]{1,63})`;
// The group has the last part of the name.
const qualified = String.raw`(?:${identifier}\.){0,2}(${identifier})`;
const event = new RegExp([
  String.raw`\b(?:INSERT|MERGE)\s+INTO\s+${qualified}`,
  String.raw`\bnextval\s*\(\s*'${qualified}`,
  String.raw`\bcurrval\s*\(\s*(?:(?:pg_catalog\.)?pg_get_serial_sequence\s*\(\s*)?'${qualified}`,
  String.raw`\b(lastval)\s*\(`,
  String.raw`\bRETURNING\b|;`,
].join("|"), "gi");
// Takes a JSON array of names. Returns the names of sequences, and of tables whose columns use a sequence.
const filterSequenceUsers =
  "SELECT c.relname FROM pg_catalog.pg_class c WHERE c.relname IN (SELECT pg_catalog.json_array_elements_text($1)::name) AND " +
  "(c.relkind IN ('S', 'v') OR EXISTS (SELECT FROM pg_catalog.pg_attribute a WHERE a.attrelid = c.oid AND a.attidentity <> '') OR " +
  "EXISTS (SELECT FROM pg_catalog.pg_attrdef d WHERE d.adrelid = c.oid AND pg_catalog.pg_get_expr(d.adbin, d.adrelid) LIKE '%nextval(%'))";

/** Tracks which borrower of one branch has last used each sequence. */
export class SequenceTracker {
  readonly #values = new SessionValues();

  /** `query` runs a statement of this package, and returns its first column. */
  constructor(private readonly query: (statement: string) => Promise<string[]>) {}

  /** Records a text before it is sent. Returns the name of a function that would return another borrower's value. */
  async record(text: string, borrowers: readonly Borrower[]): Promise<string | undefined> {
    // An INSERT evaluates its values before its defaults, so its table counts only at RETURNING or at its end.
    const tables: string[] = [];
    const recordTables = () => tables.splice(0).forEach((table) => this.#values.record(table, borrowers));
    let isLastChecked = false;
    for (const [, table, drawn, read, lastval] of matchOutsideQuotes(text, event, findToken)) {
      if (table) tables.push(parseName(table));
      else if (drawn) this.#values.record(parseName(drawn), borrowers);
      else if (read && this.#isReplaced(this.#listSources(parseName(read)), borrowers)) return "currval";
      else if (lastval && !isLastChecked && (await this.#isLastReplaced(borrowers))) return "lastval";
      else if (!read && !lastval) recordTables();
      isLastChecked ||= lastval !== undefined;
    }
    recordTables();
    return undefined;
  }

  /** Returns a sequence with its table. By default, the name of a sequence starts with the name of its table. */
  #listSources(sequence: string): string[] {
    const tables = this.#values.listLatest().map(({ name }) => name).filter((name) => sequence.startsWith(`${name}_`));
    const table = sequence.endsWith("_seq") ? tables.sort((a, b) => b.length - a.length)[0] : undefined;
    return table ? [sequence, table] : [sequence];
  }

  #isReplaced(names: string[], borrowers: readonly Borrower[]): boolean {
    return this.#values.findExpected(names, borrowers) !== this.#values.findExpected(names, []);
  }

  /** An INSERT changes lastval() only if its table uses a sequence. The catalog is read only if another borrower has inserted. */
  async #isLastReplaced(borrowers: readonly Borrower[]): Promise<boolean> {
    const [values, [reader]] = [this.#values.listLatest(), borrowers];
    if (!reader || values.every((value) => value.borrowers.includes(reader))) return false;
    return this.#isReplaced(await this.query(fillText(filterSequenceUsers, JSON.stringify(values.map(({ name }) => name)))), borrowers);
  }
}

function parseName(name: string): string {
  return name.startsWith('"') ? name.slice(1, -1) : name.toLowerCase();
}
