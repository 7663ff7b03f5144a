import { abortedBy, describeError, InDoubtError, sqlstate } from "../base/errors.js";
import { endsWithin } from "../base/time.js";
import * as text from "./branch-sql.js";
import type { Report, Session } from "./session.js";
import type { Statement } from "./statements.js";

// A pooler or a server that shuts down reports these SQLSTATEs without knowing the outcome of a COMMIT.
const unknownOutcome = /^(?:08|57P0|40003)/;
// How much longer than the timeout a COMMIT may take, in milliseconds. The server's statement timeout is shorter.
const commitMargin = 3000;

/** Sends statements that include a COMMIT. `left` is in milliseconds. */
export async function sendCommit(session: Session, statements: Statement[], left: number): Promise<Report> {
  const commit = session.run(...statements);
  // A cancel request would end the wait for a synchronous standby, and show the unreplicated commit to other sessions.
  if (!(await endsWithin(left + commitMargin, commit))) await session.close("a COMMIT got no response", "timeout");
  return await commit;
}

/** Reports whether an error of `sendCommit`, at or before the COMMIT, proves that nothing has committed. */
export function isRefused(session: Session, error: Error): boolean {
  return !session.lost && !unknownOutcome.test(sqlstate(error));
}

/** Commits a branch without PREPARE. Throws an AbortedError or an InDoubtError. `leftAtJoin` is in milliseconds. */
export async function commitPlainly(session: Session, resource: string, leftAtJoin: number): Promise<void> {
  // Deferred triggers run before COMMIT, where the statement timeout still applies.
  const { tags, error, standbyWarning } = await sendCommit(session, [text.RUN_TRIGGERS, text.CLOSE_GUARD, "COMMIT"], leftAtJoin);
  if (tags.includes("COMMIT") && standbyWarning === undefined) return;
  if (error && isRefused(session, error)) throw abortedBy("", resource, error);
  throw new InDoubtError(
    `the outcome of the commit at ${resource} is unknown, and it may have committed: ` +
      `${standbyWarning ?? describeError(error ?? session.lost)}; it may still wait for a standby and appear later, ` +
      "so run error.waitSql before you check the data",
    { id: "", reason: "OUTCOME_UNKNOWN", cause: error, waitSql: text.AWAIT_WRITERS },
  );
}
