// Classifies the program's statements. Unlike PostgreSQL, these servers send no command tags.
import { splitStatements } from "../base/scanner.js";
import type { Token } from "../base/scanner.js";
import type { SavepointCommand } from "../core/savepoints.js";
import * as sql from "./branch-sql.js";

const [prefix, conditional] = [compilePattern(sql.PREFIX), compilePattern(sql.CONDITIONAL)];
const rules = sql.RULES.map(([effect, pattern]) => ({ effect, pattern: compilePattern(pattern) }));
const [skippedByMariaDb, skippedByMysql] = [new RegExp(sql.SKIPPED_BY_MARIADB, "g"), new RegExp(sql.SKIPPED_BY_MYSQL, "g")];
const simpleStart = /^\s*(?:SELECT|INSERT|UPDATE|DELETE)\b/i;
const keptQuote = /^(?:`|"\w+"$)/;
const savepoint = /^(SAVEPOINT|RELEASE|ROLLBACK(?=(?:\s+WORK)?\s+TO\b))\b/i;
const savepointName = /[^`"]+(?=[`"]$)|[^\s`"]+$/;
// The search for the name takes quadratic time, so it sees only the end of the statement.
const maxNameLength = 1024;
const autocommit = /^\s*SET\s+(?:(?:SESSION|LOCAL)\s+|@@(?:SESSION\.|LOCAL\.)?)?autocommit\s*:?=\s*(?:(1|ON|'ON'|TRUE)|0|OFF|'OFF'|FALSE)[\s;]*$/i;
// The content of an executable comment counts as SQL.
const delimiter = /[;'"`]|\/\*M?!\d*|\*\/(?!\*)|\/\*.*?(?:\*\/|$)|(?:#|--(?=\s))[^\n]*|$/gs;

/** Takes a generated pattern. */
export function compilePattern(pattern: string): RegExp {
  return new RegExp(`^(?:${pattern})`, "is");
}

/** Returns the statements of a text. Comments are removed wherever they could hide the kind of a statement. */
export function split(text: string, isMariaDb?: boolean): string[] {
  if (simpleStart.test(text) && !text.includes(";")) return [text];
  return [...splitStatements(isMariaDb === undefined ? text : text.replace(isMariaDb ? skippedByMariaDb : skippedByMysql, "/* "), findToken)];
}

/** Returns the greatest effect of the statements, such as `sql.ENDS`. */
export function findEffect(statements: string[]): number {
  let [greatest, limit] = [sql.PLAIN, sql.XA] as [number, number];
  for (const statement of statements.map(normalize)) {
    const effect = rules.find(({ pattern }) => pattern.test(statement))?.effect ?? sql.HIDES;
    greatest = Math.max(greatest, Math.min(effect, limit));
    if (conditional.test(statement)) limit = sql.CALLS;
  }
  return greatest;
}

/** Returns a statement as the generated patterns expect it: without its prefix, and without literals that could mislead them. */
function normalize(statement: string): string {
  if (simpleStart.test(statement)) return statement;
  let result = "";
  for (let at = 0; at < statement.length; ) {
    const { start, end } = findToken(statement, at);
    const token = statement.slice(start, end);
    result += statement.slice(at, start) + (token === "" || keptQuote.test(token) ? token : "''");
    at = end;
  }
  return result.replace(prefix, "");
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

/** With NO_BACKSLASH_ESCAPES, a text can hide a second statement from `split`. */
export function mayHideStatement(statement: string): boolean {
  return statement.includes(";") && statement.includes("\\");
}

/** Replaces the parameters of a generated text by literals. */
export function fillText(template: string, ...literals: (string | number)[]): string {
  return template.replace(/\$(\d)/g, (_, number: string) => String(literals[Number(number) - 1]));
}
