// Finds the settings that a text changes. The server cannot list them: pg_settings omits custom settings and the role.
import { matchOutsideQuotes } from "../base/scanner.js";
import * as patterns from "./branch-sql.js";
import { atStart, findToken, split } from "./opening.js";

export interface Assignment {
  readonly scope: "local" | "session" | "rollback";
  /** It is "*" for RESET ALL and ROLLBACK TO, and "" if SQL computes the name. */
  readonly name: string;
}

const maySet = new RegExp(patterns.MAY_SET_PATTERN, "i");
const setStatement = atStart(patterns.SET_PATTERN);
const rollbackTo = atStart(patterns.ROLLBACK_TO_PATTERN);
const setConfig = new RegExp(patterns.SET_CONFIG_PATTERN, "i");
const simpleArgument = atStart(patterns.ARGUMENT_PATTERN);
const falseValue = atStart(patterns.FALSE_PATTERN);
const ignored = atStart(patterns.IGNORED_SETTING_PATTERN);
const punctuation = /[()[\],]/g;
const keywords = new Map([["all", "*"], ["authorization", "session_authorization"], ["names", "client_encoding"], ["schema", "search_path"]]);
// The scanner reads at most this many characters before a parenthesis, and of an argument.
const [maxCallLength, maxArgumentLength] = [64, 1024];

/** Returns the assignments of a text in their order. */
export function findAssignments(text: string, parameters: readonly unknown[]): Assignment[] {
  if (!maySet.test(text)) return [];
  const found: Assignment[] = [];
  for (const statement of split(text)) {
    for (const { scope, name } of scanStatement(statement, parameters)) {
      if (!ignored.test(name)) found.push({ scope, name });
      // The server resets the role with the session's user.
      if (name === "session_authorization") found.push({ scope, name: "role" });
    }
  }
  return found;
}

/** The server folds only ASCII letters in names. */
export function foldCase(name: string): string {
  return name.replace(/[A-Z]+/g, (letters) => letters.toLowerCase());
}

function* scanStatement(statement: string, parameters: readonly unknown[]): Generator<Assignment> {
  const [, local, spelled] = setStatement.exec(statement) ?? [];
  if (spelled) {
    const name = foldCase(spelled.replace(/[\s"]/g, ""));
    yield { scope: local ? "local" : "session", name: keywords.get(name) ?? name };
  } else if (rollbackTo.test(statement)) {
    yield { scope: "rollback", name: "*" };
  } else if (/set_config/i.test(statement)) {
    for (const [name = "", , isLocal = ""] of findCalls(statement)) {
      // An unknown is_local counts as true, so the value cannot reach another transaction.
      const scope = falseValue.test(evaluateArgument(isLocal, parameters)) ? "session" : "local";
      yield { scope, name: foldCase(evaluateArgument(name, parameters)) };
    }
  }
}

/** Yields the three arguments of each call of set_config. */
function* findCalls(statement: string): Generator<string[]> {
  // An open call has the positions of its parenthesis and its commas.
  const open: (number[] | undefined)[] = [];
  for (const { 0: mark, index } of matchOutsideQuotes(statement, punctuation, findToken)) {
    if (mark === "(" || mark === "[") {
      open.push(setConfig.test(statement.slice(Math.max(index - maxCallLength, 0), index)) ? [index] : undefined);
    } else if (mark === ",") {
      open.at(-1)?.push(index);
    } else {
      const starts = open.pop();
      if (starts?.length === 3) yield starts.map((start, i) => statement.slice(start + 1, starts[i + 1] ?? index));
    }
  }
}

/** Returns the text of a constant or a bound parameter, and "" for any other expression. */
function evaluateArgument(argument: string, parameters: readonly unknown[]): string {
  const [, string, word, number] = (argument.length <= maxArgumentLength ? simpleArgument.exec(argument) : undefined) ?? [];
  const value = string ?? word ?? parameters[Number(number) - 1];
  return typeof value === "string" || typeof value === "boolean" || typeof value === "number" || value === null ? String(value) : "";
}
