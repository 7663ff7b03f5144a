// Classifies the program's statements. Unlike PostgreSQL, these servers send no command tags.
import type { SavepointCommand } from "../core/savepoints.js";
import { PLAIN_WORDS } from "./branch-sql.js";

const simpleStart = /^\s*(?:SELECT|INSERT|UPDATE|DELETE)\b/i;
const plainStart = new RegExp(`^[(\\s]*(?:${PLAIN_WORDS})\\b`, "i");
const savepoint = /^(SAVEPOINT|RELEASE|ROLLBACK(?=(?:\s+WORK)?\s+TO\b))\b.*?([^`"]+(?=[`"]$)|[^\s`"]+$)/is;
const autocommit = /^\s*SET\s+(?:(?:SESSION|LOCAL)\s+|@@(?:SESSION\.|LOCAL\.)?)?autocommit\s*:?=\s*(?:(1|ON|'ON'|TRUE)|0|OFF|'OFF'|FALSE)[\s;]*$/i;
// The content of an executable comment counts as SQL.
const delimiter = /[;'"`]|\/\*M?!\d*|\/\*.*?(?:\*\/|$)|(?:#|--(?=\s))[^\n]*|$/gs;

/** Returns the statements of a text. Comments are removed wherever they could hide the kind of a statement. */
export function split(text: string): string[] {
  if (simpleStart.test(text) && !text.includes(";")) return [text];
  const statements = [];
  for (let at = 0, statement = ""; at < text.length; ) {
    delimiter.lastIndex = at;
    const mark = delimiter.exec(text)?.[0] ?? "";
    const isQuote = ["'", '"', "`"].includes(mark);
    const end = isQuote ? skipQuoted(text, delimiter.lastIndex, mark) : delimiter.lastIndex;
    statement += isQuote ? text.slice(at, end) : `${text.slice(at, end - mark.length)} `;
    at = end;
    if (mark !== ";" && at < text.length) continue;
    if (statement.trim()) statements.push(statement.trim());
    statement = "";
  }
  return statements;
}

function skipQuoted(text: string, at: number, quote: string): number {
  while (at < text.length && text[at] !== quote) at += text[at] === "\\" && quote !== "`" ? 2 : 1;
  return at + 1;
}

export function parseSavepoint(statement: string): SavepointCommand | undefined {
  const [, tag, name] = savepoint.exec(statement) ?? [];
  return tag && name ? { tag: tag.toUpperCase(), name: name.toLowerCase() } : undefined;
}

/** Reports whether a statement may run a procedure, or a compound statement of MariaDB. */
export function isCall(statement: string): boolean {
  return /^(?:CALL|EXECUTE|BEGIN)\b/i.test(statement);
}

export function maySetIsolation(statement: string): boolean {
  return /^SET\b/i.test(statement) && /isolation/i.test(statement);
}

/** Returns the new value if a text only sets the session's autocommit. */
export function parseAutocommit(text: string): boolean | undefined {
  const match = autocommit.exec(text);
  return match ? match[1] !== undefined : undefined;
}

export function mayCommit(statement: string): boolean {
  return !plainStart.test(statement) && !parseSavepoint(statement);
}

/** Replaces the parameters of a generated text by literals. */
export function fillText(template: string, ...literals: (string | number)[]): string {
  return template.replace(/\$(\d)/g, (_, number: string) => String(literals[Number(number) - 1]));
}
