// lastval() and currval() return the session's latest value of a sequence, and no statement can restore an earlier value. So a
// statement fails if it would read the value of another borrower. The texts show which relations were used, and the catalog shows
// their sequences. The server is asked only if a statement reads such a value, and another borrower has used a relation.
import { matchOutsideQuotes } from "../base/scanner.js";
import { SessionValues } from "../core/borrowers.js";
import type { Value } from "../core/borrowers.js";
import type { Borrower } from "../core/context.js";
import { foldCase } from "./assignments.js";
import { findToken } from "./opening.js";
import { anySequence, findSources, hasLastValue } from "./sequence-catalog.js";
import type { Relation, Source, TryStatements } from "./sequence-catalog.js";

const identifier = String.raw`(?:"[^"]{1,63}"|[^\s"'.,;()]{1,63})`;
const qualified = String.raw`(?:${identifier}\.){0,2}${identifier}`;
const query = String.raw`(?:VALUES|SELECT|WITH|TABLE)\b`;
const event = new RegExp([
  String.raw`\b(?:INSERT|MERGE)\s+INTO\s+(?<table>${qualified})(?:\s+AS\s+${identifier})?` +
    String.raw`(?:\s*\((?!\s*${query})(?<columns>[^()]{1,4096})\)|\s+(?<positional>${query}))?`,
  String.raw`\b(?<call>nextval|currval)\s*\(\s*(?:(?:pg_catalog\.)?pg_get_serial_sequence\s*\(\s*)?` +
    String.raw`(?:(?:'(?<argument>${qualified})'|\$(?<argumentAt>\d+))(?=(?:::\w+)*\s*[,)])` +
    String.raw`(?:(?:::\w+)*\s*,\s*(?:'(?<column>[^']{1,63})|\$(?<columnAt>\d+)))?)?`,
  String.raw`\b(?:SELECT|CALL|FROM)\s+(?!(?:pg_catalog\.)?(?:next|curr|last)val\b)(?<routine>${qualified})\(`,
  String.raw`\b(?<lastval>lastval)\s*\(`,
  String.raw`\b(?<defaults>DEFAULT|OVERRIDING\s+USER)\b`,
  String.raw`\b(?:UPDATE|DELETE\s+FROM)\s+(?:ONLY\s+)?(?<changed>${qualified})`,
  String.raw`\bRETURNING\b|;`,
  String.raw`\b(?<called>\w{1,63})\s*\(`,
].join("|"), "gi");
const identifiers = new RegExp(identifier, "g");

/** A write, or a call of a function such as nextval. Its JSON is the name of a `Value`. */
interface Use {
  readonly relation: string;
  readonly path?: string | undefined;
  /** The column for pg_get_serial_sequence. It is "" if only the relation's code can use a sequence. */
  readonly column?: string | undefined;
  /** The list of the columns that take no default. Without a list, `isPositional` tells the same of the first column. */
  readonly columns?: string | undefined;
  readonly isPositional?: boolean;
}

/** Tracks which borrower of one branch has last used each sequence. */
export class SequenceTracker {
  readonly #values = new SessionValues();
  // The sources by the JSON of their relation.
  readonly #sources = new Map<string, Source[]>();

  /** `findOuterPath` returns the search path outside the inner transactions, once one of them has changed that setting. */
  constructor(private readonly run: TryStatements, private readonly findOuterPath?: () => string | undefined) {}

  /** Records a text before it is sent. Returns the name of a function that would return another borrower's value. */
  async record(text: string, parameters: readonly unknown[], borrowers: readonly Borrower[], path?: string): Promise<string | undefined> {
    const record = (use: Use) => this.#values.record(JSON.stringify(use), borrowers);
    const findParameter = (at: string | undefined) => [parameters[Number(at) - 1]].find((value) => typeof value === "string");
    // An INSERT evaluates its values before its defaults, so it counts only at RETURNING or at its end. So does a function.
    let inserts: Use[] = [];
    // With the keyword DEFAULT, a listed column may take its default.
    let hasDefaults = false;
    const recordInserts = () => {
      for (const insert of inserts) record(hasDefaults ? { relation: insert.relation, path, column: insert.column } : insert);
      [inserts, hasDefaults] = [[], false];
    };
    let isLastChecked = false;
    for (const { groups = {} } of matchOutsideQuotes(text, event, findToken)) {
      const { table, columns, positional, call, routine, lastval, defaults, changed, called } = groups;
      const [argument, column] = [groups.argument ?? findParameter(groups.argumentAt) ?? "", groups.column ?? findParameter(groups.columnAt)];
      if (table) inserts.push({ relation: table, path, columns, isPositional: positional !== undefined });
      else if (routine) inserts.push({ relation: routine, path });
      else if (changed ?? called) inserts.push({ relation: changed ?? called ?? "", path, column: "" });
      else if (defaults) hasDefaults = true;
      else if (call?.toLowerCase() === "nextval") record({ relation: argument, path, column });
      else if (call && (await this.#isCurrentReplaced({ relation: argument, path, column }, borrowers))) return "currval";
      else if (lastval && !isLastChecked && (await this.#isLastReplaced(borrowers))) return "lastval";
      else if (!call && !lastval) recordInserts();
      isLastChecked ||= lastval !== undefined;
    }
    recordInserts();
    return undefined;
  }

  async #isCurrentReplaced(read: Use, borrowers: readonly Borrower[]): Promise<boolean> {
    if (!this.#hasOtherUsers(borrowers)) return false;
    // A computed argument can name any sequence.
    for (const use of read.relation ? [read] : this.#values.listLatest().map(({ name }) => JSON.parse(name) as Use)) {
      for (const wanted of await this.#listSequences(use)) {
        if ((await this.#findLaterUses(borrowers, (oid) => oid === wanted)).later.length > 0) return true;
      }
    }
    return false;
  }

  /** A later INSERT may have used none of its sequences, so the server's values decide. */
  async #isLastReplaced(borrowers: readonly Borrower[]): Promise<boolean> {
    if (!this.#hasOtherUsers(borrowers)) return false;
    const { own, later } = await this.#findLaterUses(borrowers, () => true);
    if (later.includes(anySequence)) return true;
    let isSuspect = false;
    for (const oid of later) isSuspect ||= await hasLastValue(this.run, oid);
    if (!isSuspect) return false;
    // The value is still right if the borrower's own sequences have the same value.
    for (const oid of own) if (later.includes(oid) || !(await hasLastValue(this.run, oid))) return true;
    return own.length === 0;
  }

  #hasOtherUsers([reader]: readonly Borrower[]): boolean {
    return reader !== undefined && this.#values.listLatest().some((value) => !value.borrowers.includes(reader));
  }

  /** Returns the sequences of the use whose value the borrowers expect, and the sequences of all later uses. */
  async #findLaterUses(borrowers: readonly Borrower[], isWanted: (oid: string) => boolean): Promise<{ own: string[]; later: string[] }> {
    const [uses, unknownUses] = [new Map<string, string[]>(), new Set<string>()];
    for (const { name } of this.#values.listLatest()) {
      const sequences = await this.#listSequences(JSON.parse(name) as Use);
      const wanted = sequences.filter((oid) => oid !== anySequence && isWanted(oid));
      if (wanted.length > 0) uses.set(name, wanted);
      if (sequences.includes(anySequence)) unknownUses.add(name);
    }
    const findOwner = (value: Value | undefined) => borrowers.find((borrower) => value?.borrowers.includes(borrower));
    // An unknown use may have used no sequence, so it does not hide the borrower's known use.
    const known = this.#values.findExpected([...uses.keys()], borrowers);
    const expected = findOwner(known) ? known : this.#values.findExpected([...uses.keys(), ...unknownUses], borrowers);
    const owner = findOwner(expected);
    if (!expected || !owner) return { own: [], later: [] };
    const listOids = (value: Value) => [...(uses.get(value.name) ?? []), ...(unknownUses.has(value.name) && !value.borrowers.includes(owner) ? [anySequence] : [])];
    const later = this.#values.listLatest().filter(({ number }) => number > expected.number);
    return { own: listOids(expected), later: [...new Set(later.flatMap(listOids))] };
  }

  /** Returns the OIDs of the sequences that a use may have advanced. */
  async #listSequences({ relation: spelled, path, column, columns = "", isPositional = false }: Use): Promise<string[]> {
    const [name = "", schema = ""] = parseNames(spelled).reverse();
    const relation: Relation = { schema, name, path: path ?? this.findOuterPath?.() };
    const key = JSON.stringify(relation);
    const sources = this.#sources.get(key) ?? (await findSources(this.run, relation));
    this.#sources.set(key, sources);
    const given = parseNames(columns);
    const isUsed = (source: Source) => (column === undefined
      ? source.column === null || !(given.includes(source.column) || (isPositional && source.isFirstColumn))
      : source.column === column);
    return sources.filter((source) => source.oid === anySequence || isUsed(source)).map(({ oid }) => oid);
  }
}

function parseNames(text: string): string[] {
  return [...text.matchAll(identifiers)].map(([name]) => (name.startsWith('"') ? name.slice(1, -1) : foldCase(name)));
}
