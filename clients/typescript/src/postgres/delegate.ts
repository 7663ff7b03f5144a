// The end of a branch whose database is the operator's choice of the delegate. The branch is not prepared:
//
//     RUN_TRIGGERS, CHECK_DELEGATE ─▶ the grant ─▶ CLOSE_GUARD, INSERT_MARKER, COMMIT, AFTER_DELEGATE
//
// The marker commits with the branch's work, and decides the whole transaction. The last four statements are one message, so an
// error skips the COMMIT. docs/internals/clients.md has the table of votes.
import { describeError, sqlstate } from "../base/errors.js";
import type { DelegateEnd } from "../core/driver.js";
import type { State } from "../core/state.js";
import type { BranchAnswer, Grant } from "../transport/api.js";
import * as text from "./branch-sql.js";
import { isRefused, sendCommit } from "./plain-commit.js";
import type { Report, Session } from "./session.js";
import * as sql from "./statements.js";

// The SQLSTATEs for a missing privilege, table or schema.
const noMarkers = ["42501", "42P01", "3F000"];

/** Runs the checks that precede the grant. Returns false if the branch is read-only, and cannot store the marker. */
export async function checkDelegate(
  run: (statements: sql.Statement[]) => Promise<Report>, { owner }: BranchAnswer, { preparedName }: sql.Marker,
): Promise<boolean> {
  const { tags, rows, error } = await run([text.RUN_TRIGGERS, sql.bindValues(text.CHECK_DELEGATE, preparedName, owner?.role ?? "")]);
  if (error) throw tags.length === 1 && sqlstate(error) === text.STATE_ENDED ? sql.explainEnd(error) : error;
  const refusal = rows[0]?.[0] === "foreign" && (await run([text.REFUSE_FOREIGN])).error;
  if (refusal) throw refusal;
  return rows[0]?.[0] !== "read only";
}

/** Commits the branch with its marker, and never throws. After a No, the caller must roll the session back. */
export async function commitWithMarker(session: Session, state: State, resource: string, { decision = "", at }: Grant): Promise<DelegateEnd> {
  if (session.lost) return { vote: "VOTE_NO", reason: "the connection was lost before the COMMIT", refusal: session.lost };
  const [identity, timeline] = [sql.registeredIdentity({ at }), at.position?.timeline ?? 0];
  const statements = [
    text.CLOSE_GUARD, sql.bindValues(text.INSERT_MARKER, state.id, identity, decision, String(timeline)), "COMMIT", text.AFTER_DELEGATE,
  ];
  const { tags, rows, error, standbyWarning } = await sendCommit(session, statements, state.left());
  if (!error && standbyWarning === undefined) {
    const [[xid], [position]] = rows as [[string], [string]];
    return { vote: "VOTE_COMMITTED", evidence: sql.buildEvidence(xid, identity, timeline, position) };
  }
  if (!error || tags.includes("COMMIT") || !isRefused(session, error)) {
    return { vote: "VOTE_UNKNOWN", reason: `the commit of the marker is not confirmed: ${standbyWarning ?? describeError(error)}` };
  }
  const isAtMarker = tags.length === 1;
  // Only the coordinator knows why it has stopped waiting.
  if (isAtMarker && sqlstate(error) === text.STATE_DECIDED) return { vote: "VOTE_NO", reason: text.DECIDED_ADVICE };
  const refusal = isAtMarker ? explainMarkerError(error, { resource, at }) : error;
  return { vote: "VOTE_NO", reason: refusal.message, sqlstate: sqlstate(refusal), refusal };
}

function explainMarkerError(error: Error, branch: Pick<BranchAnswer, "resource" | "at">): Error {
  const code = sqlstate(error);
  // The program and its library see the driver's error, so a wrapper would leave them a division by zero.
  if (code === text.STATE_OTHER_TIMELINE) return Object.assign(error, { code: "40001", message: text.TIMELINE_ADVICE });
  if (code === text.STATE_WRONG_DATABASE) return sql.explainWrongDatabase(error, branch);
  const cure = "to write the delegate's marker, run gavel init markers with --application for the login role";
  return noMarkers.includes(code) ? sql.reword(error, code, `${error.message} (${cure})`) : error;
}

/** Returns the reason why a transaction prepares a branch that has `shouldDelegate`. */
export function explainPrepare({ isPart, delegate, snapshots }: State, resource: string): string {
  if (isPart) return "it belongs to a called service";
  if (delegate?.resource === resource) return "it is read-only, and cannot store the marker";
  if (delegate) return `${delegate.resource} is the transaction's delegate`;
  return snapshots?.needsMarks ? "the transaction is globally serializable" : "it only read, under a named lock or global isolation";
}
