// The part of the SQL scanners that does not depend on the dialect. A text can have many megabytes, so these functions read it
// once, and copy no quoted text.

/** A part of a text that a scanner must not take for SQL, or a semicolon. The end of the text is an empty "end". */
export interface Token {
  readonly kind: "quoted" | "comment" | "end";
  readonly start: number;
  readonly end: number;
}

/** Returns the first token at or after a position that is outside all tokens. */
export type Tokenizer = (text: string, at: number) => Token;

/** Yields the statements of a text, with a space in place of each comment. */
export function* splitStatements(text: string, findToken: Tokenizer): Generator<string> {
  for (let at = 0, from = 0, statement = ""; at < text.length || from < at || statement; ) {
    const { kind, start, end } = findToken(text, at);
    at = end;
    if (kind === "quoted") continue;
    statement += text.slice(from, start);
    if (kind === "comment" && statement && from < start) statement += " ";
    from = end;
    if (kind === "comment") continue;
    if (statement.trim()) yield statement.trim();
    statement = "";
  }
}

/** Yields the matches of a global pattern that start outside quotes and comments. */
export function* matchOutsideQuotes(text: string, pattern: RegExp, findToken: Tokenizer): Generator<RegExpExecArray> {
  for (let at = 0, token: Token = { kind: "end", start: 0, end: 0 }; ; ) {
    pattern.lastIndex = at;
    const match = pattern.exec(text);
    if (!match) return;
    while (token.end <= match.index) token = findToken(text, token.end);
    const isSql = match.index < token.start || token.kind === "end";
    at = isSql ? match.index + match[0].length : token.end;
    if (isSql) yield match;
  }
}
