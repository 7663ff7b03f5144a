// The isolation levels, and the rules for combining them.
import { createWarnOnce } from "../base/errors.js";

/** An isolation level of SQL. It holds at each database, and not between them. */
export type Isolation = "read committed" | "repeatable read" | "serializable";

/**
 * The isolation of a transaction across all of its databases.
 *
 * - "read committed": a lock at one database guards data at the others. After a statement has seen a transaction's changes,
 *   or has got its lock, later statements see all of that transaction.
 * - "repeatable read": the snapshots show each other transaction completely or not at all. Write skew is possible.
 * - "strict": the snapshots also show all databases at one moment, and include every acknowledged commit.
 * - "serializable": the transactions of this level behave as if they had run one after the other.
 *
 * With the last three, a transaction can use only the databases that it names, and cannot call a service. A conflict, or a
 * database that does not catch up, rolls the transaction back with SQLSTATE 40001.
 */
export type GlobalIsolation = "none" | "read committed" | "repeatable read" | "strict" | "serializable";

export const otherLevel =
  'globalIsolation runs each branch at READ COMMITTED, and this one has another level: remove that, or pass globalIsolation: "none"';
const levels: GlobalIsolation[] = ["none", "read committed", "repeatable read", "strict", "serializable"];
const warnOnce = createWarnOnce();

/** Throws a TypeError for an unknown level, and for a level of the branches that conflicts with it. */
export function checkLevel(level: GlobalIsolation, isolation?: Isolation): void {
  if (!levels.includes(level)) throw new TypeError(`globalIsolation must be one of ${levels.join(", ")} (got ${level})`);
  const required = findBranchLevel(level);
  if (!required || isolation === undefined || isolation === required) return;
  throw new TypeError(
    `globalIsolation runs each branch at ${required.toUpperCase()}, and isolation is ${isolation}: remove that, or pass ` +
      'globalIsolation: "none"',
  );
}

/** Returns the level of a writer's branches. */
export function findBranchLevel(level: GlobalIsolation): Isolation | undefined {
  if (level === "none") return undefined;
  return level === "strict" ? "repeatable read" : level;
}

export function needsSnapshots(level: GlobalIsolation): boolean {
  return level !== "none" && level !== "read committed";
}

/** Reports whether a level has the guarantees of another level. Under snapshot isolation, a lock guards no other data. */
export function includesLevel(outer: GlobalIsolation, inner: GlobalIsolation): boolean {
  return inner === "none" || inner === outer || outer === "serializable" || (outer === "strict" && inner === "repeatable read");
}

export function warnOfLocalLevel(): void {
  warnOnce('isolation: "serializable" applies to each database alone', 'across databases, pass globalIsolation: "serializable"');
}
