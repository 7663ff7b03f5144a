import { abortedBy, describeError, InDoubtError, sqlstate } from "../base/errors.js";
import { endsWithin } from "../base/time.js";
import * as text from "./branch-sql.js";
import type { Session } from "./session.js";

// A pooler or a server that shuts down reports these SQLSTATEs without knowing the outcome of a COMMIT.
const unknownOutcome = /^(?:08|57P0|40003)/;
// How much longer than the timeout a plain COMMIT may take, in milliseconds. The server's statement timeout is shorter.
const commitMargin = 3000;

/** Commits a branch without PREPARE. Throws an AbortedError or an InDoubtError. `leftAtJoin` is in milliseconds. */
export async function commitPlainly(session: Session, resource: string, leftAtJoin: number): Promise<void> {
  // Deferred triggers run before COMMIT, where the statement timeout still applies.
  const commit = session.run(text.RUN_TRIGGERS, text.CLOSE_GUARD, "COMMIT");
  // A cancel request would end the wait for a synchronous standby, and show the unreplicated commit to other sessions.
  if (!(await endsWithin(leftAtJoin + commitMargin, commit))) await session.close("a COMMIT got no response", "timeout");
  const { tags, error, standbyWarning } = await commit;
  if (tags.includes("COMMIT") && standbyWarning === undefined) return;
  if (error && !session.lost && !unknownOutcome.test(sqlstate(error))) throw abortedBy("", resource, error);
  throw new InDoubtError(
    `the outcome of the commit at ${resource} is unknown, and it may have committed: ` +
      `${standbyWarning ?? describeError(error ?? session.lost)}; it may still wait for a standby and appear later, ` +
      "so run error.waitSql before you check the data",
    { id: "", reason: "OUTCOME_UNKNOWN", cause: error, waitSql: text.AWAIT_WRITERS },
  );
}
