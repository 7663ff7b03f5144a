// The guard's cursor takes the snapshot, but SET TRANSACTION and LOCK TABLE must come before that. They change no data,
// so they may run without the cursor, and they may run twice. This module finds them at the start of a text.

const comment = String.raw`--[^\n\r]*(?![^\n\r])|/\*(?:[^*/]|\*(?!/)|/(?!\*))*\*/`;
const gap = new RegExp(String.raw`(?:[\s;]|${comment})*`, "y");
// The first words of statements that take no snapshot. The guard must not be set within a savepoint.
const firstWord = /(?:(SET|RESET|SHOW|LOCK|BEGIN|START)|SAVEPOINT|RELEASE|ROLLBACK|FETCH|MOVE)\b/iy;
// It matches only if the end is certain: there is no nested comment, dollar sign or backslash before a quote.
const wholeStatement = new RegExp(
  String.raw`(?:[^;'"$/-]|${comment}|-(?!-)|/(?!\*)|"[^"]*"|'(?:[^'\\]|\\[^'])*')*(?=;|$)`, "y");
const lock = /^LOCK\b/i;
const mode = /^(?:SET|RESET|BEGIN|START)\b.*\b(?:TRANSACTION|ISOLATION|DEFERRABLE|WRITE)/is;

/** The statements at the start of a text that take no snapshot. */
export class Lead {
  /** Those that can be repeated, up to the first that cannot. */
  readonly statements: string[] = [];
  /** The text has nothing but these. */
  readonly isWhole: boolean = true;
  /** A statement that takes the snapshot follows. */
  readonly hasQuery: boolean = false;
  /** A LOCK TABLE may follow a statement that cannot be repeated. */
  readonly locksLate: boolean = false;

  constructor(text: string) {
    const match = (pattern: RegExp, at: number) => Object.assign(pattern, { lastIndex: at }).exec(text);
    for (let at = 0; (at += match(gap, at)?.[0].length ?? 0) < text.length; ) {
      const word = match(firstWord, at);
      const statement = word && match(wholeStatement, at)?.[0];
      if (!statement) {
        this.isWhole = false;
        this.hasQuery = !word && !text.startsWith("/*", at);
        this.locksLate ||= !this.hasQuery && /\bLOCK\b/i.test(text.slice(at));
        return;
      }
      this.isWhole &&= word[1] !== undefined;
      // It may end with a comment.
      if (this.isWhole) this.statements.push(`${statement}\n`);
      else this.locksLate ||= lock.test(statement);
      at += statement.length;
    }
  }

  get locks(): boolean {
    return this.statements.some((text) => lock.test(text));
  }

  get setsMode(): boolean {
    return this.statements.some((text) => mode.test(text));
  }

  /** The statements up to the last one that must come before the snapshot. */
  get early(): string[] {
    return this.statements.slice(0, this.statements.map((text) => lock.test(text) || mode.test(text)).lastIndexOf(true) + 1);
  }
}
