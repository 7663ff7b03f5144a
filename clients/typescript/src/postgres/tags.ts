// What the command tags of a query show.
import type { SavepointTracker } from "../core/savepoints.js";
import { split } from "./opening.js";

const savepointTags = ["SAVEPOINT", "RELEASE", "ROLLBACK"];
const lastIdentifier = /"((?:[^"]|"")*)"$|[^\s"]+$/;
// The search for the name takes quadratic time, so it sees only the end of the statement.
const maxNameLength = 1024;

export function trackSavepoints(tracker: SavepointTracker, tags: string[], text: string): void {
  const statements = tags.some((tag) => savepointTags.includes(tag)) ? [...split(text)] : [];
  for (const [i, tag] of tags.entries()) tracker.record(savepointTags.includes(tag) ? { tag, name: parseName(statements[i] ?? "") } : undefined);
}

function parseName(statement: string): string {
  const match = lastIdentifier.exec(statement.slice(-maxNameLength));
  return match?.[1] ?? match?.[0].toLowerCase() ?? "";
}

/** Reports whether a command tag shows a changed row. */
export function isWrite(tag: string): boolean {
  return /^(?:INSERT 0|UPDATE|DELETE|MERGE) [1-9]/.test(tag);
}
