// Finds what a text does to the state that helpers share. "Effects" in clients/DESIGN.md lists the effects.
import type { Tokenizer } from "../base/scanner.js";

export interface Effect {
  readonly kind: string;
  /** It is a table, a cursor, "session" for an advisory lock of the session, or "". */
  readonly name: string;
}

type PatternName = "DO" | "LOCK" | "PROCEDURE" | "ADVISORY" | "WRITE" | "UPSERT" | "TEMPORARY" | "CURSOR" | "CONSTRAINTS" | "CONFIGURE" | "WORD";

/** The generated patterns, which serve all kinds of database. */
export type Patterns = Readonly<Record<`${PatternName}_PATTERN`, string>>;

export interface Dialect {
  readonly patterns: Patterns;
  readonly findToken: Tokenizer;
  readonly isMysql: boolean;
}

const compiled = new Map<string, RegExp>();
const clauses: Record<string, string> = { drop: "drops", delete: "empties" };
// At MySQL, double quotes usually enclose a string.
const mysqlName = /^(?:`|"\w+"$)/;

/** A text of the program, and its effects. */
export class ScannedText {
  /** The catalog can add further effects. */
  readonly effects: Effect[] = [];
  readonly writtenTables = new Set<string>();
  /** The text calls a function that locks or changes rows of unknown tables. */
  hidesTables = false;
  readonly #patterns: Patterns;
  readonly #code: string;
  #words: Map<string, boolean> | undefined;

  constructor(readonly text: string, dialect: Dialect) {
    const add = (kind: string, name = "") => this.effects.push({ kind, name: toKey(name) });
    this.#patterns = dialect.patterns;
    this.#code = extractCode(text, dialect);
    if (!dialect.isMysql && this.#has("DO")) {
      this.#code = text;
      add("sets");
    }
    if (this.#has("LOCK") || (dialect.isMysql && this.#has("PROCEDURE"))) add("locks");
    for (const [, ofTransaction] of this.#find("ADVISORY")) add("advises", ofTransaction ? "" : "session");
    const upserts = this.#has("UPSERT");
    for (const [, inserts, table = ""] of this.#find("WRITE")) {
      if (table) this.writtenTables.add(toKey(table));
      if (!inserts || upserts) add("changes", table);
    }
    for (const [, table, clause = ""] of this.#find("TEMPORARY")) add(clauses[clause.toLowerCase()] ?? "keeps", table);
    for (const [, cursor] of this.#find("CURSOR")) add("cursor", cursor);
    if (this.#has("CONSTRAINTS")) add("constraints");
    if (dialect.isMysql && [...this.#find("CONFIGURE")].some(([, name = ""]) => toKey(name) !== "autocommit")) add("configures");
  }

  has(...kinds: string[]): boolean {
    return this.effects.some(({ kind }) => kinds.includes(kind));
  }

  hasWord(word: string): boolean {
    return this.#listWords().has(word);
  }

  listCalls(): string[] {
    return [...this.#listWords()].filter(([, isCalled]) => isCalled).map(([word]) => word);
  }

  #listWords(): Map<string, boolean> {
    if (this.#words) return this.#words;
    const words = new Map<string, boolean>();
    for (const [, word = "", call] of this.#find("WORD")) if (call || !words.has(toKey(word))) words.set(toKey(word), call !== undefined);
    return (this.#words = words);
  }

  #has(name: PatternName): boolean {
    return this.#code.search(this.#compile(name)) >= 0;
  }

  /** `matchAll` would copy the pattern, which takes longer than the search in a usual statement. */
  *#find(name: PatternName): Generator<RegExpExecArray> {
    const pattern = this.#compile(name);
    for (let at = 0, match; (pattern.lastIndex = at), (match = pattern.exec(this.#code)); at = match.index + match[0].length) yield match;
  }

  #compile(name: PatternName): RegExp {
    const pattern = compiled.get(name) ?? new RegExp(this.#patterns[`${name}_PATTERN`], "gi");
    compiled.set(name, pattern);
    return pattern;
  }
}

/** Returns a text without its comments, and with empty literals. */
function extractCode(text: string, { findToken, isMysql }: Dialect): string {
  let code = "";
  for (let at = 0; at < text.length; ) {
    const { kind, start, end } = findToken(text, at);
    const token = text.slice(start, end);
    const isKept = kind === "end" || (isMysql ? mysqlName.test(token) : token.startsWith('"'));
    // A doubled quote divides a literal into adjacent tokens, of which there can be millions.
    const continues = kind === "quoted" && !isKept && start === at && text[at - 1] === token[0];
    if (!continues) code += text.slice(at, start) + (kind === "comment" ? " " : isKept ? token : "''");
    at = end;
  }
  return code;
}

function toKey(name: string): string {
  return name.replace(/^["`]|["`]$/g, "").toLowerCase();
}
