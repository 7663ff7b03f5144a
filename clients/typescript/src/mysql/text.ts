// Classifies the program's statements. Unlike PostgreSQL, these servers send no command tags.
import { splitStatements } from "../base/scanner.js";
import type { Token } from "../base/scanner.js";
import type { SavepointCommand } from "../core/savepoints.js";
import { PLAIN_WORDS } from "./branch-sql.js";

const simpleStart = /^\s*(?:SELECT|INSERT|UPDATE|DELETE)\b/i;
const plainStart = new RegExp(`^[(\\s]*(?:${PLAIN_WORDS})\\b`, "i");
const savepoint = /^(SAVEPOINT|RELEASE|ROLLBACK(?=(?:\s+WORK)?\s+TO\b))\b/i;
const savepointName = /[^`"]+(?=[`"]$)|[^\s`"]+$/;
// The search for the name takes quadratic time, so it sees only the end of the statement.
const maxNameLength = 1024;
const autocommit = /^\s*SET\s+(?:(?:SESSION|LOCAL)\s+|@@(?:SESSION\.|LOCAL\.)?)?autocommit\s*:?=\s*(?:(1|ON|'ON'|TRUE)|0|OFF|'OFF'|FALSE)[\s;]*$/i;
// The manuals of both servers list the statements that commit implicitly.
const endingStart = new RegExp(
  String.raw`^(?:COMMIT|ROLLBACK|BEGIN(?!\s+NOT\b)|START|STOP|XA|LOCK|CREATE|ALTER|DROP|RENAME|TRUNCATE|IMPORT|GRANT|REVOKE|CHECK|OPTIMIZE|` +
    String.raw`REPAIR|ANALYZE\s+(?:TABLES?|LOCAL|NO_WRITE_TO_BINLOG)|FLUSH|RESET|(?:UN)?INSTALL|CACHE|LOAD\s+INDEX|CHANGE|BACKUP|SHUTDOWN|` +
    String.raw`SET\s+(?:PASSWORD|DEFAULT\s+ROLE))\b`,
  "i",
);
const autocommitAssignment = /(?<![\w$@])(?:@@)?autocommit[`"]?\s*:?=/i;
const temporaryStart = /^(?:(?:CREATE(?:\s+OR\s+REPLACE)?|DROP)\s+TEMPORARY\s+TABLES?|DROP\s+PREPARE)\b/i;
// These statements run no other statement. MariaDB's SET STATEMENT does.
const directStart = /^(?:SET(?!\s+STATEMENT\b)|USE|PREPARE|DEALLOCATE|GET|LOAD)\b/i;
// The content of an executable comment counts as SQL.
const delimiter = /[;'"`]|\/\*M?!\d*|\/\*.*?(?:\*\/|$)|(?:#|--(?=\s))[^\n]*|$/gs;

/** Returns the statements of a text. Comments are removed wherever they could hide the kind of a statement. */
export function split(text: string): string[] {
  return simpleStart.test(text) && !text.includes(";") ? [text] : [...splitStatements(text, findToken)];
}

export function findToken(text: string, at: number): Token {
  delimiter.lastIndex = at;
  const mark = delimiter.exec(text)?.[0] ?? "";
  const [start, end] = [delimiter.lastIndex - mark.length, delimiter.lastIndex];
  if (mark === ";" || mark === "") return { kind: "end", start, end };
  if (mark === "'" || mark === '"' || mark === "`") return { kind: "quoted", start, end: skipQuoted(text, end, mark) };
  return { kind: "comment", start, end };
}

function skipQuoted(text: string, at: number, quote: string): number {
  while (at < text.length && text[at] !== quote) at += text[at] === "\\" && quote !== "`" ? 2 : 1;
  return Math.min(at + 1, text.length);
}

export function parseSavepoint(statement: string): SavepointCommand | undefined {
  const tag = savepoint.exec(statement)?.[1];
  const name = tag && savepointName.exec(statement.slice(tag.length).slice(-maxNameLength))?.[0];
  return name ? { tag: tag.toUpperCase(), name: name.toLowerCase() } : undefined;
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

/** Reports whether the text of a statement shows that it ends an ordinary transaction. */
export function endsTransaction(statement: string): boolean {
  if (!mayCommit(statement) || temporaryStart.test(statement)) return false;
  return endingStart.test(statement) || (/^SET\b/i.test(statement) && autocommitAssignment.test(statement));
}

/** Reports whether a statement may end the transaction although its text does not show that, as a CALL may. */
export function mayHideCommit(statement: string): boolean {
  return mayCommit(statement) && !temporaryStart.test(statement) && !directStart.test(statement);
}

/** With NO_BACKSLASH_ESCAPES, a text can hide a second statement from `split`. */
export function mayHideStatement(statement: string): boolean {
  return statement.includes(";") && statement.includes("\\");
}

/** Replaces the parameters of a generated text by literals. */
export function fillText(template: string, ...literals: (string | number)[]): string {
  return template.replace(/\$(\d)/g, (_, number: string) => String(literals[Number(number) - 1]));
}
