// The guard's cursor takes the snapshot, but SET TRANSACTION and LOCK TABLE must come before that. They change no data,
// so they may run without the cursor. This module finds them at the start of a text;
// docs/internals/clients.md has the rules.

import { splitStatements } from "../base/scanner.js";
import type { Token } from "../base/scanner.js";
import * as patterns from "./branch-sql.js";

export const atStart = (pattern: string) => new RegExp(`^(?:${pattern})`, "i");

const delimiter = new RegExp(`${patterns.DELIMITER_PATTERN}|$`, "g");
const escaped = new RegExp(patterns.ESCAPED_PATTERN, "y");
const commentMark = /\/\*|\*\/|$/g;
const lock = /^LOCK\b/i;
const lead = atStart(patterns.LEAD_PATTERN);
const query = atStart(patterns.QUERY_PATTERN);
const passive = atStart(patterns.PASSIVE_PATTERN);
const mode = atStart(patterns.MODE_PATTERN);
const serializable = atStart(patterns.SERIALIZABLE_PATTERN);
const exclusive = atStart(patterns.EXCLUSIVE_PATTERN);
const fetching = atStart(patterns.FETCH_PATTERN);
const once = atStart(`${patterns.ONCE_PATTERN}|${patterns.ONCE_MODE_PATTERN}`);
const ending = atStart(patterns.END_PATTERN);

/** Yields the statements of a text, without comments. */
export function split(text: string): Generator<string> {
  return splitStatements(text, findToken);
}

export function findToken(text: string, at: number): Token {
  const mark = matchFrom(delimiter, text, at);
  const [start, end] = [delimiter.lastIndex - mark.length, delimiter.lastIndex];
  if (mark === ";" || mark === "") return { kind: "end", start, end };
  if (mark === "/*") return { kind: "comment", start, end: skipComment(text, end) };
  return mark.startsWith("--") ? { kind: "comment", start, end } : { kind: "quoted", start, end: skipQuoted(text, end, mark) };
}

/** Returns the next match, or "". The pattern's `lastIndex` is then the end of the match. */
function matchFrom(pattern: RegExp, text: string, at: number): string {
  pattern.lastIndex = at;
  return pattern.exec(text)?.[0] ?? "";
}

function skipComment(text: string, at: number): number {
  for (let depth = 1; depth > 0; at = commentMark.lastIndex) depth += matchFrom(commentMark, text, at) === "/*" ? 1 : -1;
  return at;
}

function skipQuoted(text: string, at: number, quote: string): number {
  if (quote === "E'" || quote === "e'") {
    quote = "'";
    while (matchFrom(escaped, text, at)) at = escaped.lastIndex;
  }
  const end = text.indexOf(quote, at);
  return end < 0 ? text.length : end + quote.length;
}

/** Reports whether a text starts with a query or DML, so the guard can come directly before it. */
export function startsWithQuery(text: string): boolean {
  return /^\s*(?:SELECT|INSERT|UPDATE|DELETE|MERGE|WITH|VALUES)\b/i.test(text);
}

/** The statements at the start of a text that take no snapshot. */
export class Lead {
  /** A statement that takes the snapshot follows. */
  readonly hasQuery: boolean;
  readonly #text: string;
  readonly #statements: string[] = [];

  /** The statement after the first `limit` counts as a query. */
  constructor(text: string, limit = Infinity) {
    this.#text = text;
    // Most texts need no splitting, and some are very long.
    this.hasQuery = query.test(text);
    for (const statement of this.hasQuery ? [] : split(text)) {
      this.hasQuery = this.#statements.length === limit || !lead.test(statement);
      if (this.hasQuery) break;
      this.#statements.push(statement);
    }
  }

  get locks(): boolean {
    return this.#statements.some((text) => lock.test(text));
  }

  get setsMode(): boolean {
    return this.#statements.some((text) => mode.test(text));
  }

  get setsSerializable(): boolean {
    return this.#statements.some((text) => serializable.test(text));
  }

  /** A lock is ACCESS EXCLUSIVE, so it assigns the transaction's number. */
  get assignsNumber(): boolean {
    return this.#statements.some((text) => exclusive.test(text));
  }

  get hasSavepoint(): boolean {
    return this.#statements.some((text) => /^SAVEPOINT\b/i.test(text));
  }

  /** The text may read application_name, or keep it for a rollback to a savepoint. */
  get readsName(): boolean {
    return this.hasQuery || this.#statements.some((text) => /^(?:SAVEPOINT|SHOW)\b/i.test(text));
  }

  /** The statements whose effects a rollback undoes. It does not move a cursor back. */
  get undone(): string[] {
    return this.#statements.filter((text) => !fetching.test(text));
  }

  /** Returns the lead that the text has if a passive statement, such as NOTIFY, counts as a query. */
  cutAtPassive(followsPassive: boolean): Lead {
    const index = this.#statements.findIndex((text) => followsPassive || passive.test(text));
    return index < 0 ? this : new Lead(this.#text, index);
  }

  /**
   * Returns what must run before the cursor is declared for the text, or undefined if the text goes without it. Within a
   * savepoint the program may recover from an error, so that must be the error of its own text.
   */
  beforeCursor(isNested: boolean): string[] | undefined {
    if (!this.hasQuery) return undefined;
    const end = this.#statements.map((text) => lock.test(text) || mode.test(text)).lastIndexOf(true) + 1;
    const early = this.#statements.slice(0, end);
    if (!early.some((text) => isNested || once.test(text))) return early;
    return [...split(this.#text)].some((text) => ending.test(text)) ? [] : undefined;
  }
}
