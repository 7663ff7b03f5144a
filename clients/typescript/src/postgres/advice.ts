// Advice for statements that do not fit the guard or the snapshot of a branch.
import { emitWarning, sqlstate } from "../base/errors.js";
import * as text from "./branch-sql.js";

// The SQLSTATE of a SET TRANSACTION that comes too late.
const snapshotTaken = "25001";
export const tooLate =
  "SET TRANSACTION, and LOCK TABLE above READ COMMITTED, must come before the snapshot that join takes: send them first, " +
  "or before join";

/** Explains an error that the server has raised because of the guard. */
export function findAdvice(error: Error, isLateMode: boolean): string | undefined {
  if (sqlstate(error) === text.STATE_STRAY_COMMIT && error.message.includes("gavel.only_gavel_may_commit")) {
    return "the function has sent a COMMIT, but only the end of the function may commit: leave it out, or use a savepoint";
  }
  return isLateMode && sqlstate(error) === snapshotTaken ? tooLate : undefined;
}

export function warnOfLateLock(resource: string, advice: string): void {
  emitWarning(`LOCK TABLE at ${resource} follows the snapshot, so the transaction may read stale rows of the locked table`, advice);
}
