// The SQL of a branch, which docs/internals/clients.md explains.
import type { BranchAnswer } from "./coordinators.js";

/** The SQLSTATE of a branch that a COMMIT or ROLLBACK has ended before its PREPARE. */
export const endedBefore = "GV001";
/** The SQLSTATE with which the guard's cursor fails a COMMIT. It has other causes too. */
export const guardTripped = "42704";
// The server's limits come after the client's, whose error says more. They are for a process that is paused.
const serverDelay = 1000;

/** A lock with its fencing token. */
export interface Fence {
  readonly name: string;
  readonly token: bigint;
  /** The log that has granted it, or "" if its coordinator does not say. */
  readonly log: string;
}

/** What a vote carries, as the API writes it. */
export interface Evidence {
  xid: string;
  identity: { system: string; database: number };
  position: { timeline: number; lsn: string };
}

// Strict reads do not count a commit whose number is in such an advisory lock. The session keeps the newest two.
const housekeeping =
  "SELECT (SELECT count(pg_catalog.pg_advisory_unlock_shared(classid::int, objid::int)) FROM (" +
  "SELECT classid, objid FROM pg_catalog.pg_locks WHERE locktype = 'advisory' AND objsubid = 2 " +
  "AND classid::int8 >> 16 = 38805 AND pid = pg_catalog.pg_backend_pid() ORDER BY classid DESC, objid DESC OFFSET 1) AS old), " +
  "pg_catalog.pg_try_advisory_lock_shared((38805 << 16) | (own >> 32)::int, own::bit(32)::int) " +
  "FROM (SELECT pg_catalog.pg_current_xact_id_if_assigned()::text::int8) AS this (own) WHERE own IS NOT NULL";

/** Returns the transaction that raises the tokens of locks. `left` is in milliseconds. */
export function raiseFences(fences: readonly Fence[], left: number): string[] {
  return [
    "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE",
    `SET LOCAL lock_timeout = ${String(left + serverDelay)}`,
    "SET LOCAL synchronous_commit = on",
    `SET LOCAL gavel.log = ${literal(fences[0]?.log ?? "")}`,
    ...fences.map((fence) => `SELECT ${callFence("raise_fence", fence)}`),
    housekeeping,
    "COMMIT",
  ];
}

export function setIsolation(level: string | undefined): string[] {
  return level ? [`SET TRANSACTION ISOLATION LEVEL ${level}`] : [];
}

/** What the program may have run that no guard has checked. */
export type History = "nothing" | "leads" | "queries";

// The branch has an ACCESS EXCLUSIVE lock that does not come from its own DDL.
const holdsTable =
  "EXISTS (SELECT FROM pg_catalog.pg_locks JOIN pg_catalog.pg_class c ON c.oid = relation " +
  "WHERE locktype = 'relation' AND pid = pg_catalog.pg_backend_pid() " +
  "AND mode = 'AccessExclusiveLock' AND c.xmin <> pg_catalog.pg_current_xact_id()::xid)";

/** Refuses a SERIALIZABLE branch that got its number before its snapshot. */
function refuseEarlyNumber(history: History): string {
  return (
    "IF pg_catalog.current_setting('transaction_isolation') = 'serializable' " +
    "AND pg_catalog.pg_current_xact_id_if_assigned() IS NOT NULL THEN " +
    // Before the first query, only a lock can have assigned the number.
    `IF ${history === "leads" ? "true" : holdsTable} THEN ` +
    "RAISE 'a SERIALIZABLE branch that starts with an ACCESS EXCLUSIVE lock cannot be " +
    "prepared, because PostgreSQL would keep its predicate locks: lock the table " +
    "IN EXCLUSIVE MODE' USING ERRCODE = 'feature_not_supported'; END IF; END IF;"
  );
}

/** Returns the statements that make an open transaction a branch. They take its snapshot. */
export function guardBranch(
  id: string,
  branch: BranchAnswer,
  left: number,
  fences: readonly Fence[],
  history: History = "queries",
): string[] {
  const calls = [
    `pg_catalog.set_config('gavel.branch', ${literal(branch.preparedName)}, true)`,
    limit("statement_timeout", left + serverDelay),
    limit("idle_in_transaction_session_timeout", left + serverDelay),
    tag(id),
    ...fences.map((fence) => callFence("check_fence", fence)),
  ];
  return [
    ...(branch.readOnly ? ["SET TRANSACTION READ ONLY"] : []),
    history === "nothing" || branch.readOnly
      ? `SELECT ${calls.join(", ")}`
      : block(refuseEarlyNumber(history), `PERFORM ${calls.join(", ")};`),
    "DECLARE gavel_guard NO SCROLL CURSOR WITH HOLD FOR SELECT pg_catalog.current_setting('gavel.only_gavel_may_commit')",
  ];
}

/** Returns the least that makes an open transaction a branch. It takes no snapshot. */
export function nameBranch({ readOnly, preparedName }: BranchAnswer): string {
  return `${readOnly ? "SET TRANSACTION READ ONLY; " : ""}SET LOCAL gavel.branch = ${literal(preparedName)}`;
}

export const idleLimit = "idle_in_transaction_session_timeout";
const units: Record<string, number> = { s: 1000, min: 60_000, h: 3_600_000, d: 86_400_000 };

/** Returns a statement without a snapshot for that limit of `guardBranch`. `shown` is the session's value. */
export function limitIdleTime(shown: string, left: number): string {
  const current = parseInt(shown) * (units[shown.replace(/\d+/, "")] ?? 1);
  return `SET LOCAL ${idleLimit} = ${String(Math.min(current || Infinity, left + serverDelay))}`;
}

/** Returns the application_name that stands in for the advisory lock of `guardBranch`. */
export function tagOf(id: string): string {
  return `gavel ${id}`;
}

/** Returns the statement that names the session until the end of the transaction. It takes no snapshot. */
export function nameSession(name: string): string {
  return `SET LOCAL application_name = ${literal(name)}`;
}

/** Returns the query that brings back the name which the tag has replaced, unless the program has set another. */
export function untagSession(id: string, application: string): string {
  const own = `NULLIF(pg_catalog.current_setting('application_name'), ${literal(tagOf(id))})`;
  return `SELECT pg_catalog.set_config('application_name', COALESCE(${own}, ${literal(application)}), true)`;
}

// It takes no snapshot. The session knows the setting, because the branch has set it.
export const showBranch = "SHOW gavel.branch";
export const findCursor = "SELECT name FROM pg_catalog.pg_cursors WHERE name = 'gavel_guard'";

/**
 * It has a row if the branch has written nothing, also not by way of an extension, and its COMMIT has no reason to fail.
 * The branch is then read-only.
 */
export const sealReader =
  "SELECT pg_catalog.set_config('transaction_read_only', 'on', true) " +
  "WHERE pg_catalog.current_setting('gavel.branch', true) <> '' AND pg_catalog.pg_current_xact_id_if_assigned() IS NULL " +
  "AND pg_catalog.current_setting('transaction_isolation') <> 'serializable' " +
  "AND NOT EXISTS (SELECT FROM pg_catalog.pg_foreign_data_wrapper) " +
  "AND NOT EXISTS (SELECT FROM pg_catalog.pg_extension WHERE extname IN " +
  "('dblink', 'plproxy', 'pg_net', 'http', 'citus', 'pg_cron', 'pg_background', 'timescaledb')) " +
  "AND NOT EXISTS (SELECT FROM pg_catalog.pg_language WHERE NOT lanpltrusted AND lanname NOT IN ('internal', 'c'))";

/** Returns a statement that fails unless the open transaction is the branch. */
export function checkBranch({ preparedName }: BranchAnswer): string {
  return block(checkName(preparedName));
}

/** Returns the statements that end a branch. With `evidence` they return the two rows that `parseEvidence` reads. */
export function prepareBranch({ readOnly, preparedName, owner }: BranchAnswer, evidence: boolean): string[] {
  if (readOnly) return [block(checkName(preparedName)), "ROLLBACK"];
  return [
    // Deferred triggers run as the application's role.
    "SET CONSTRAINTS ALL IMMEDIATE",
    ...(owner?.role ? [`SET LOCAL ROLE "${owner.role.replaceAll('"', '""')}"`] : []),
    block(checkName(preparedName), owner?.finisher ? checkFinisher(owner.finisher) : "", closeGuard, keepDurable),
    ...(evidence ? [selectIdentity] : []),
    `PREPARE TRANSACTION ${literal(preparedName)}`,
    ...(evidence ? ["SELECT " + walColumn("(pg_catalog.pg_current_wal_flush_lsn() - '0/0')::text")] : []),
  ];
}

export function parseEvidence(rows: (string | null)[][]): Evidence {
  const [xid, system, database, timeline, lsn] = rows.flat().map(String) as [string, string, string, string, string];
  return {
    xid,
    identity: { system: String(BigInt.asUintN(64, BigInt(system))), database: Number(database) },
    position: { timeline: parseInt(timeline, 16), lsn },
  };
}

const selectIdentity =
  "SELECT pg_catalog.pg_current_xact_id()::text, (pg_catalog.pg_control_system()).system_identifier::text, " +
  "pg_catalog.split_part(pg_catalog.pg_relation_filepath('pg_catalog.pg_class'), '/', -2), " +
  walColumn("pg_catalog.substr(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_flush_lsn()), 1, 8)");

/** A server with this role may refuse the functions of its WAL. Its timeline and position are 0. */
function walColumn(column: string): string {
  return `CASE WHEN pg_catalog.to_regrole('gavel_lossless') IS NULL THEN ${column} ELSE '0' END`;
}

// A branch that `nameBranch` has begun has no such cursor.
const closeGuard = `IF EXISTS (${findCursor}) THEN CLOSE guard; END IF;`;

const keepDurable =
  "PERFORM pg_catalog.set_config('client_min_messages', 'warning', true), pg_catalog.set_config('synchronous_commit', " +
  "CASE pg_catalog.current_setting('synchronous_commit') WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END, true);";

/** The checks raise errors at the server, so they also stop a list that the program runs, and need no round trip. */
function block(...steps: string[]): string {
  return `DO ${literal(`DECLARE guard refcursor := 'gavel_guard'; BEGIN ${steps.join(" ")} END`)}`;
}

function checkName(name: string): string {
  return (
    `IF pg_catalog.current_setting('gavel.branch', true) IS DISTINCT FROM ${literal(name)} THEN ` +
    `RAISE 'a COMMIT or ROLLBACK has ended the work before' USING ERRCODE = '${endedBefore}'; END IF;`
  );
}

function checkFinisher(finisher: string): string {
  return (
    `IF NOT pg_catalog.pg_has_role(${literal(finisher)}, current_user, CASE WHEN ` +
    "pg_catalog.current_setting('server_version_num')::int >= 160000 THEN 'SET' ELSE 'MEMBER' END) THEN " +
    `RAISE 'the coordinator''s role % cannot finish a branch of role %; run gavel doctor', ${literal(finisher)}, ` +
    "current_user USING ERRCODE = 'insufficient_privilege'; END IF;"
  );
}

/** Sets a timeout for this transaction, unless the session has a shorter one. */
function limit(setting: string, milliseconds: number): string {
  const current = `(1000 * EXTRACT(epoch FROM pg_catalog.current_setting('${setting}')::interval))::bigint`;
  return `pg_catalog.set_config('${setting}', LEAST(NULLIF(${current}, 0), ${String(milliseconds)})::text, true)`;
}

/** Takes the advisory lock by which the coordinator knows the sessions of a transaction. */
function tag(id: string): string {
  const digits = id.replaceAll("-", "");
  const log = parseInt(digits.slice(7, 12) + digits.slice(13, 16), 16) & 0x7fffffff;
  const sequence = parseInt(digits.slice(24), 16) | 0;
  return `pg_catalog.pg_advisory_xact_lock_shared(${String(log)}, '${String(sequence)}'::int)`;
}

function callFence(name: string, fence: Fence): string {
  return `gavel.${name}(${literal(fence.name)}, ${String(BigInt.asIntN(64, fence.token))})`;
}

/** The result does not depend on standard_conforming_strings. */
function literal(text: string): string {
  return `${text.includes("\\") ? "E" : ""}'${text.replace(/['\\]/g, "$&$&")}'`;
}
