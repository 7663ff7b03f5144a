import { shareState } from "./shared.js";

// The AbortedErrors that have taken the prototype of a library's error.
const reclassified = shareState("reclassifiedErrors", new WeakSet());
// The errors that a function has thrown after a conflict had ended its transaction.
const conflicts = shareState("conflictErrors", new WeakSet());
// The exported name of each error class in each copy of the package, by prototype.
const classNames = shareState("errorClassNames", new WeakMap<object, string>());

/** What all errors of this package have in common. */
export class GavelError extends Error {
  /** The transaction, if it has an id. */
  readonly id: string | undefined;
  /** The reason for programs, such as PARTICIPANT_VOTED_NO: docs/reference/errors.md has all of them. */
  readonly reason: string;
  /** Whether the same work may succeed if it is done again, in a new transaction. */
  readonly retryable: boolean;

  constructor(message: string, about: { id?: string; reason?: string; retryable?: boolean; cause?: unknown } = {}) {
    super(message, about.cause === undefined ? {} : { cause: about.cause });
    this.name = new.target.name;
    this.id = about.id;
    this.reason = about.reason ?? "";
    this.retryable = about.retryable ?? false;
  }

  /** @internal */
  static override [Symbol.hasInstance](value: unknown): boolean {
    const subject: unknown = reclassified.has(value as object) ? Object.create(AbortedError.prototype) : value;
    const name = classNames.get(this.prototype);
    return name ? inheritsClass(subject, name) : Function.prototype[Symbol.hasInstance].call(this, subject);
  }
}

/** The coordinator refused the call, or no coordinator could be reached. The call has changed nothing. */
export class RefusedError extends GavelError {}

/** The transaction was rolled back. None of its changes remain. */
export class AbortedError extends GavelError {
  /** The resource that refused, and the error code of its database, or "". */
  readonly resource: string;
  readonly sqlstate: string;

  constructor(message: string, about: ConstructorParameters<typeof GavelError>[1] & { resource?: string; sqlstate?: string }) {
    super(message, about);
    this.resource = about.resource ?? "";
    this.sqlstate = about.sqlstate ?? "";
  }
}

/**
 * The outcome is not known yet: the transaction may have committed, or may still commit. Do not repeat the work. Call
 * `wait` with the id or, if there is a `key`, repeat `execute` with that key. After a plain commit the id is "": run
 * `waitSql`, and then check the data.
 */
export class InDoubtError extends GavelError {
  /** The idempotency key of an `execute`. */
  readonly key: string | undefined;
  /**
   * After a plain commit at PostgreSQL, a statement to run at its database, outside a transaction. Once it has succeeded, the data
   * shows the outcome. It waits for all open write transactions, and for synchronous standbys.
   */
  readonly waitSql: string | undefined;

  constructor(message: string, about: ConstructorParameters<typeof GavelError>[1] & { key?: string; waitSql?: string }) {
    super(message, about);
    this.key = about.key;
    this.waitSql = about.waitSql;
  }
}

/** A branch ended against the decision, or was lost. The databases may disagree: check the data, and repair it. */
export class HeuristicError extends GavelError {
  /** How the transaction ended, for example HEURISTIC_MIXED. */
  readonly outcome: string;

  constructor(message: string, about: ConstructorParameters<typeof GavelError>[1] & { outcome: string }) {
    super(message, { ...about, reason: "HEURISTIC_OUTCOME" });
    this.outcome = about.outcome;
  }
}

/** The transaction is committed, and a hook of a library failed afterwards: that is the `cause`. Do not repeat the work. */
export class CommittedError extends GavelError {}

/** Another holder has kept the lock for the whole wait. The function has not run. */
export class LockHeldError extends RefusedError {}

/** The lock has, or may have, a newer holder. Nothing of a transaction with this error remains: acquire the lock again. */
export class LockLostError extends AbortedError {}

const classes = { AbortedError, CommittedError, GavelError, HeuristicError, InDoubtError, LockHeldError, LockLostError, RefusedError };
for (const [name, { prototype }] of Object.entries(classes)) classNames.set(prototype, name);

function inheritsClass(value: unknown, name: string): boolean {
  const prototype = Object.getPrototypeOf(Object(value)) as object | null;
  return prototype !== null && (classNames.get(prototype) === name || inheritsClass(prototype, name));
}

/** The SQLSTATEs for a lock that has a newer holder, or a holder from another log, as after an adoption. */
export const lockLost = ["LOCKL", "LOCKO"];
// How many wrappers around an error are opened. Causes can form a cycle.
const maxDepth = 8;

/** The fields in which libraries keep the error that they wrap. */
interface Wrapper {
  code?: unknown;
  errno?: unknown;
  cause?: unknown;
  /** mysql2 */
  sqlState?: unknown;
  /** Sequelize */
  parent?: unknown;
  /** Prisma, whose own codes look like a SQLSTATE. */
  clientVersion?: unknown;
  meta?: { driverAdapterError?: unknown };
  originalCode?: unknown;
}

/** Returns the first error of this package or SQLSTATE in an error and its causes. */
function unwrapError(error: unknown): GavelError | string {
  for (let depth = 0; typeof error === "object" && error !== null && depth < maxDepth; depth++) {
    if (error instanceof GavelError) return error;
    const { code, errno, cause, sqlState, parent, clientVersion, meta, originalCode } = error as Wrapper;
    const found = originalCode ?? sqlState ?? (errno === undefined && clientVersion === undefined ? code : undefined);
    if (typeof found === "string" && /^[0-9A-Z]{5}$/.test(found)) return found;
    error = meta?.driverAdapterError ?? cause ?? parent;
  }
  return "";
}

/** Returns the database's error code in an error of this package, of a driver or of a library that joins, or "". */
export function sqlstate(error: unknown): string {
  const found = unwrapError(error);
  if (typeof found === "string") return found;
  return found instanceof AbortedError ? found.sqlstate : "";
}

/**
 * Reports whether work that ended with this error may succeed if it is done again. It takes the errors of this package
 * and those of the database, such as a deadlock, also if a library has wrapped them. The application's own error is
 * retryable if its transaction has rolled back after a serialization failure or deadlock.
 */
export function retryable(error: unknown): boolean {
  const found = unwrapError(error);
  return typeof found === "string" ? isRetryable("", found) || conflicts.has(error as object) : found.retryable;
}

/** Records the SQLSTATE that has rolled back the transaction of an error. A program may throw one object repeatedly. */
export function recordRollbackCause(error: unknown, code: string): void {
  if (typeof error !== "object" || error === null) return;
  if (["40001", "40P01"].includes(code)) conflicts.add(error);
  else conflicts.delete(error);
}

/** Returns the outcome of a transaction that an error has ended. The resource may be "". */
export function abortedBy(id: string, resource: string, cause: unknown): AbortedError {
  const text =
    `${nameOf(id)} was rolled back${resource && ` because of ${resource}`}: ${describeError(cause)}; none of its changes remain`;
  const about = { id, cause, resource, sqlstate: sqlstate(cause), retryable: retryable(cause) };
  if (lockLost.includes(about.sqlstate)) return new LockLostError(text, { ...about, reason: "LOCK_LOST" });
  return new AbortedError(text, { ...about, reason: cause instanceof GavelError ? cause.reason : "PARTICIPANT_VOTED_NO" });
}

/** Gives an error the class and fields of a library's error. It keeps its message, and stays an AbortedError. */
export function reclassifyError(error: AbortedError, native: object): void {
  const { message, stack } = error;
  Object.setPrototypeOf(Object.assign(error, native, { message, stack }), Object.getPrototypeOf(native) as object);
  reclassified.add(error);
}

/** Returns the driver's error for a message of the server, from an error or its causes. */
export function findServerError(error: unknown): Error | undefined {
  for (let depth = 0; typeof error === "object" && error !== null && depth < maxDepth; depth++) {
    if ("severity" in error || "sqlMessage" in error) return error as unknown as Error;
    error = (error as Wrapper).cause;
  }
  return undefined;
}

/** Names a transaction in a message. A transaction with a plain commit has no id. */
export function nameOf(id: string): string {
  return id ? `transaction ${id}` : "the transaction";
}

export function describeError(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** Reports an error that no call can throw, as a warning of the process. */
export function emitWarning(what: string, cause: unknown): void {
  const message = `${what}: ${describeError(cause)}`;
  try {
    process.emitWarning(Object.assign(new Error(message, { cause }), { name: "GavelWarning" }));
  } catch {
    // Node rejects an Error of another realm, such as Jest's sandbox.
    process.emitWarning(message, "GavelWarning");
  }
}

/** Returns an `emitWarning` that reports only its first call. */
export function createWarnOnce(): typeof emitWarning {
  let hasWarned = false;
  return (what, cause) => {
    if (!hasWarned) emitWarning(what, cause);
    hasWarned = true;
  };
}

// Why a coordinator rolls back although the work may succeed a moment later.
const retryableReasons = ["VOTE_UNKNOWN", "PRESUMED_ABORT", "COORDINATOR_SHUTDOWN", "PREPARE_TIMEOUT", "OVERLOADED", "CLIENT_LOST"];

/**
 * Reports whether work may succeed if it is done again, by the reason of its rollback and the database's code. The codes
 * are of a conflict with another transaction, a lock that was not free, and too many connections.
 */
export function isRetryable(reason: string, code: string): boolean {
  return retryableReasons.includes(reason) || code.startsWith("40") || ["55P03", "53300"].includes(code);
}
