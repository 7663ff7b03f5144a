// Fills in the generated SQL of a branch, which docs/internals/clients.md explains.
import type { BranchAnswer, Evidence, Snapshot } from "../transport/api.js";
import * as text from "./branch-sql.js";

// The server's limits come after the client's, whose error says more. They are for a process that is paused.
const serverDelay = 1000;

/** A complete text, or a text whose values can be bound as parameters. */
export type Statement = string | { readonly template: string; readonly values: string[] };

/** A lock with its fencing token. */
export interface Fence {
  readonly name: string;
  readonly token: bigint;
  /** The log that has granted it, or "" if its coordinator does not say. */
  readonly log: string;
}

/** What the program may have run that no guard has checked. */
export type History = "nothing" | "leads" | "queries";

export interface Marker {
  /** The value of gavel.branch: the prepared name, unless the branch began without a transaction id. */
  readonly preparedName: string;
  readonly readOnly?: boolean | undefined;
}

/** Returns the transaction that raises the tokens of locks. `left` is in milliseconds. */
export function raiseFences(fences: readonly Fence[], left: number): string[] {
  return [
    "BEGIN",
    text.RAISE_MODES,
    fillText(text.RAISE_SETTINGS, serverLimit(left), fences[0]?.log ?? ""),
    ...fences.map((fence) => fillFence(text.RAISE_FENCE, fence)),
    text.HOUSEKEEPING,
    "COMMIT",
  ];
}

export function setIsolation(level: string | undefined): string[] {
  return level ? [`SET TRANSACTION ISOLATION LEVEL ${level}`] : [];
}

export function importSnapshot(snapshot: Snapshot): string[] {
  return [fillText(text.IMPORT_SNAPSHOT, snapshot.name), fillText(text.CHECK_SNAPSHOT, snapshot.text)];
}

/**
 * Returns the statements that make an open transaction a branch. They take its snapshot. They return a row with the
 * isolation level, and then a row for each fence. The id may be "".
 */
export function guardBranch(
  id: string,
  { preparedName, readOnly }: Marker,
  left: number,
  fences: readonly Fence[],
  history: History = "queries",
): Statement[] {
  const statements = [];
  if (readOnly) statements.push("SET TRANSACTION READ ONLY");
  else if (history !== "nothing") statements.push(wrapBlock(history === "leads" ? text.AFTER_LEADS_BLOCK : text.AFTER_QUERIES_BLOCK));
  statements.push(text.DECLARE_GUARD);
  const limit = serverLimit(left);
  statements.push(id ? bindValues(text.OPEN, preparedName, limit, ...tagKeys(id)) : bindValues(text.OPEN_UNTAGGED, preparedName, limit));
  // The tag and the time limit must cover a wait for a fence.
  for (const fence of fences) statements.push(fillFence(text.CHECK_FENCE, fence));
  return statements;
}

/** Returns the least that makes an open transaction a branch. It takes no snapshot. */
export function nameBranch({ readOnly, preparedName }: Marker): string {
  return (readOnly ? "SET TRANSACTION READ ONLY; " : "") + fillText(text.SET_MARKER, preparedName);
}

export const idleLimit = "idle_in_transaction_session_timeout";
const units: Record<string, number> = { s: 1000, min: 60_000, h: 3_600_000, d: 86_400_000 };

/** Returns a statement without a snapshot for that limit of `guardBranch`. `shown` is the session's value. */
export function limitIdleTime(shown: string, left: number): string {
  return fillText(text.SET_IDLE_LIMIT, limitTimeout(shown, left));
}

/** Returns a timeout that SHOW has returned, or the server's limit if that is shorter. */
export function limitTimeout(shown: string, left: number): string {
  const current = parseInt(shown) * (units[shown.replace(/\d+/, "")] ?? 1);
  return current > 0 && current < left + serverDelay ? shown : serverLimit(left);
}

export function serverLimit(left: number): string {
  return `${String(Math.min(Math.max(left, 1) + serverDelay, 2 ** 31 - 1))}ms`;
}

/** Returns the keys of the advisory lock by which the coordinator knows the sessions of a transaction. */
export function tagKeys(id: string): [string, string] {
  const digits = id.replaceAll("-", "");
  const log = parseInt(digits.slice(7, 12) + digits.slice(13, 16), 16) & 0x7fffffff;
  return [String(log), String(parseInt(digits.slice(24), 16) | 0)];
}

/** Returns the application_name that stands in for that advisory lock. */
export function tagOf(id: string): string {
  return `gavel ${id}`;
}

/** Returns a statement that fails unless the open transaction is the branch. */
export function checkBranch({ preparedName }: Marker): string {
  return wrapBlock(fillText(text.CHECK_MARKER_BLOCK, preparedName));
}

/**
 * Returns the statements that prepare a branch. `parseEvidence` reads their last two rows, and `parseMark` the first.
 * `verified` is the process id of a backend that is known to be in the registered database, or "".
 */
export function prepareBranch(branch: BranchAnswer, marker: Marker, needsMark: boolean, verified: string): Statement[] {
  const check = bindCheck(verified ? text.RECHECK : text.CHECK, branch, marker, verified);
  return [...beforeCheck(branch, needsMark), check, text.CLOSE_GUARD, fillText(text.PREPARE, branch.preparedName), text.POSITION];
}

/** Returns the statements with which the program ends a branch on its own connection. */
export function prepareManually(branch: BranchAnswer): string[] {
  if (branch.readOnly) return [checkBranch(branch), "ROLLBACK"];
  const check = wrapBlock(inlineValues(bindCheck(text.CHECK_BLOCK, branch, branch)));
  const slots = branch.shouldDelegate ? [requireSlots(branch)] : [];
  return [...beforeCheck(branch, false).map(inlineValues), ...slots, check, fillText(text.PREPARE, branch.preparedName)];
}

/** The program gets the error of its own PREPARE, so the advice must come from the server. */
function requireSlots(branch: BranchAnswer): string {
  const block = "BEGIN IF pg_catalog.current_setting('max_prepared_transactions') = '0' THEN RAISE USING MESSAGE = $1, ERRCODE = $2; END IF; END";
  return wrapBlock(fillText(block, describeNoSlots(branch, "the program prepares it"), text.STATE_NO_SLOTS));
}

const featureNotSupported = "0A000";
/** The cures for work that PREPARE rejects, by the server's function that reports it. The message may be translated. */
const cures: Record<string, string> = {
  AtPrepare_Notify:
    "call pg_notify after SET LOCAL search_path = public, gavel, pg_catalog, so gavel sends the notification after the " +
    "commit; run LISTEN on a separate connection",
  PreCommit_Portals: "close the cursor before the end of the function, or declare it without WITH HOLD",
  CheckForSessionAndXactLocks: "use different keys for session-level and transaction-level advisory locks",
};
const defaultCure =
  "move temporary objects, exported snapshots and foreign tables to a transaction at one database, with a plain commit; " +
  "in Sequelize, replace findOrCreate with upsert";
const initCure = "run gavel init with --application for the current role";
/** The cures for a failed INSERT_MARK, by SQLSTATE. */
const markCures: Record<string, string> = {
  "3F000": initCure, "42883": initCure, "42501": initCure, "25006": "pass readOnly: true instead of SET TRANSACTION READ ONLY",
};

/**
 * Adds the cure to an error of `prepareBranch`. `completed` counts the statements before the error. `cause` explains the
 * PREPARE of a branch with `shouldDelegate`.
 */
export function explainPrepareError(
  branch: BranchAnswer, error: Error & { code?: string; routine?: string }, completed: number, needsMark: boolean, cause: string,
): Error {
  const { code = "", routine = "", message } = error;
  const before = beforeCheck(branch, needsMark);
  const markCure = before[completed] === text.INSERT_MARK && markCures[code];
  if (markCure) return reword(error, code, `${message} (for globalIsolation "serializable", ${markCure})`);
  if (code === featureNotSupported && completed > before.length) {
    const advice = branch.shouldDelegate ? describePreparedDelegate(branch, cause) : text.DELEGATE_ADVICE;
    return reword(error, code, `${message} (${advice}; otherwise ${cures[routine] ?? defaultCure})`);
  }
  if (code === text.STATE_NO_SLOTS && completed > before.length) return reword(error, code, describeNoSlots(branch, cause));
  switch (completed === before.length && code) {
    case text.STATE_ENDED:
      return explainEnd(error);
    case text.STATE_NO_FINISHER:
      return reword(error, "42501", `the coordinator's role ${branch.owner?.finisher ?? ""} cannot finish the branch; run gavel doctor`);
    case text.STATE_WRONG_DATABASE:
      return explainWrongDatabase(error, branch);
    default:
      return error;
  }
}

function describePreparedDelegate({ resource }: BranchAnswer, cause: string): string {
  return `${resource} is the delegate, but this transaction must prepare it, because ${cause}`;
}

function describeNoSlots(branch: BranchAnswer, cause: string): string {
  return (branch.shouldDelegate ? `${describePreparedDelegate(branch, cause)}: ` : "") + text.NO_SLOTS_ADVICE;
}

export function explainEnd(error: Error): Error {
  return reword(error, text.STATE_ENDED_IN_BLOCK, "a COMMIT or ROLLBACK has ended the work before");
}

export function explainWrongDatabase(error: Error, branch: Pick<BranchAnswer, "resource" | "at">): Error {
  const message = `the connection for ${branch.resource} leads to another database than the one that is registered ` +
    `(${registeredIdentity(branch)}): correct its address`;
  return reword(error, text.STATE_WRONG_DATABASE, message);
}

/** Wraps a server's error in an error with another SQLSTATE and message. */
export function reword(cause: Error, code: string, message: string): Error {
  return Object.assign(new Error(message, { cause }), { code });
}

export function parseMark(rows: (string | null)[][]): string {
  const mark = rows[0]?.[0];
  if (!mark) throw new Error(`gavel.insert_mark has returned no mark; ${initCure}`);
  return mark;
}

export function parseEvidence(rows: (string | null)[][]): Evidence {
  const [[xid, identity, timeline], [position]] = rows.slice(-2) as [[string, string, string], [string]];
  return buildEvidence(xid, identity, parseInt(timeline, 16), position);
}

/** Takes the identity and the WAL position as the server writes them. */
export function buildEvidence(xid: string, identity: string, timeline: number, position: string): Evidence {
  const [system, database] = identity.split("/") as [string, string];
  const [high, low] = position.split("/") as [string, string];
  return {
    xid,
    identity: { system: String(BigInt.asUintN(64, BigInt(system))), database: Number(database) },
    position: { timeline, lsn: String(BigInt(`0x${high}${low.padStart(8, "0")}`)) },
  };
}

/** Returns the database at which the coordinator looks for a branch, or "" if the coordinator does not say. */
export function registeredIdentity({ at }: Pick<BranchAnswer, "at">): string {
  const { system, database = 0 } = at?.identity ?? {};
  return system ? `${String(BigInt.asIntN(64, BigInt(system)))}/${String(database)}` : "";
}

/** Replaces the parameters of a text by the literals of strings. */
export function fillText(template: string, ...values: string[]): string {
  return substituteLiterals(template, values.map(quoteLiteral));
}

export function substituteLiterals(template: string, literals: string[]): string {
  let result = "";
  let from = 0;
  for (let at; (at = template.indexOf("$", from)) >= 0; from = at + 2) {
    result += template.slice(from, at) + String(literals[Number(template[at + 1]) - 1]);
  }
  return result + template.slice(from);
}

export function inlineValues(statement: Statement): string {
  return typeof statement === "string" ? statement : fillText(statement.template, ...statement.values);
}

export function bindValues(template: string, ...values: string[]): Statement {
  return { template, values };
}

function beforeCheck({ owner }: BranchAnswer, needsMark: boolean): Statement[] {
  return [text.RUN_TRIGGERS, ...(needsMark ? [text.INSERT_MARK] : []), ...(owner?.role ? [bindValues(text.SET_OWNER, owner.role)] : [])];
}

function bindCheck(template: string, branch: BranchAnswer, marker: Marker, ...more: string[]): Statement {
  return bindValues(template, marker.preparedName, registeredIdentity(branch), branch.owner?.finisher ?? "", ...more);
}

function fillFence(template: string, { name, token }: Fence): string {
  return fillText(template, name, String(BigInt.asIntN(64, token)));
}

function wrapBlock(body: string): string {
  return `DO ${quoteLiteral(body)}`;
}

/** The result does not depend on standard_conforming_strings. */
export function quoteLiteral(value: string): string {
  if (!/['\\]/.test(value)) return `'${value}'`;
  return `${value.includes("\\") ? "E" : ""}'${value.replace(/['\\]/g, "$&$&")}'`;
}
