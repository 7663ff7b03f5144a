// The guard's cursor takes the snapshot, but SET TRANSACTION and LOCK TABLE must come before that. They change no data,
// so they may run without the cursor. This module finds them at the start of a text;
// docs/internals/clients.md has the rules.

const token = /;|--[^\n\r]*|\/\*|"[^"]*"?|'[^']*'?|(?<![\w$])(?:[Ee]'(?:[^'\\]+|\\.|'')*'?|(\$(?!\d)[\w\x80-\uffff]*\$).*?(?:\1|$))/gs;
const commentMark = /\/\*|\*\/|$/g;
const lead = /^(?:SET|RESET|SHOW|LOCK|BEGIN|START|SAVEPOINT|RELEASE|ROLLBACK(?:\s+\w+)?\s+TO|FETCH|MOVE)\b/i;
const lock = /^LOCK\b/i;
const mode = /^(?:SET|RESET|BEGIN|START)\b[^']*\b(?:TRANSACTION|ISOLATION|DEFERRABLE|WRITE)/i;
const once = /^(?:(?:SAVEPOINT|RELEASE|ROLLBACK|FETCH|MOVE)\b|[^']*(?:DEFERRABLE|TRANSACTION\s+SNAPSHOT))/i;
const ending = /^(?:COMMIT|END|PREPARE\s+TRANSACTION|ABORT|ROLLBACK(?!(?:\s+\w+)?\s+TO\b))\b/i;

/** Yields the statements of a text, without comments. */
export function* split(text: string): Generator<string> {
  let at = 0;
  const next = (pattern: RegExp) => {
    const match = Object.assign(pattern, { lastIndex: at }).exec(text);
    const found = [text.slice(at, match?.index), match?.[0] ?? ""] as const;
    at = match ? pattern.lastIndex : text.length;
    return found;
  };
  for (let statement = ""; at < text.length; ) {
    const [before, found] = next(token);
    for (let depth = found === "/*" ? 1 : 0; depth > 0 && at < text.length; ) depth += next(commentMark)[1] === "/*" ? 1 : -1;
    statement += before + (/^[-/;]/.test(found) ? " " : found);
    if (found !== ";" && at < text.length) continue;
    if (statement.trim()) yield statement.trim();
    statement = "";
  }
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

  constructor(text: string) {
    this.#text = text;
    // Most texts need no splitting, and some are very long.
    this.hasQuery = /^\s*\w/.test(text) && !lead.test(text.trimStart());
    for (const statement of this.hasQuery ? [] : split(text)) {
      this.hasQuery = !lead.test(statement);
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

  get hasSavepoint(): boolean {
    return this.#statements.some((text) => /^SAVEPOINT\b/i.test(text));
  }

  /** The text may read application_name, or keep it for a rollback to a savepoint. */
  get readsName(): boolean {
    return this.hasQuery || this.#statements.some((text) => /^(?:SAVEPOINT|SHOW)\b/i.test(text));
  }

  /** The statements whose effects a rollback undoes. It does not move a cursor back. */
  get undone(): string[] {
    return this.#statements.filter((text) => !/^(?:FETCH|MOVE)\b/i.test(text));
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
