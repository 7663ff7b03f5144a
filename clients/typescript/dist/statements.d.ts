import type { BranchAnswer } from "./coordinators.js";
/** The SQLSTATE of a branch that a COMMIT or ROLLBACK has ended before its PREPARE. */
export declare const endedBefore = "GV001";
/** The SQLSTATE with which the guard's cursor fails a COMMIT. It has other causes too. */
export declare const guardTripped = "42704";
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
    identity: {
        system: string;
        database: number;
    };
    position: {
        timeline: number;
        lsn: string;
    };
}
/** Returns the transaction that raises the tokens of locks. `left` is in milliseconds. */
export declare function raiseFences(fences: readonly Fence[], left: number): string[];
export declare function setIsolation(level: string | undefined): string[];
/** What the program may have run that no guard has checked. */
export type History = "nothing" | "leads" | "queries";
/** Returns the statements that make an open transaction a branch. They take its snapshot. */
export declare function guardBranch(id: string, branch: BranchAnswer, left: number, fences: readonly Fence[], history?: History): string[];
/** Returns the least that makes an open transaction a branch. It takes no snapshot. */
export declare function nameBranch({ readOnly, preparedName }: BranchAnswer): string;
export declare const idleLimit = "idle_in_transaction_session_timeout";
/** Returns a statement without a snapshot for that limit of `guardBranch`. `shown` is the session's value. */
export declare function limitIdleTime(shown: string, left: number): string;
/** Returns the application_name that stands in for the advisory lock of `guardBranch`. */
export declare function tagOf(id: string): string;
/** Returns the statement that names the session until the end of the transaction. It takes no snapshot. */
export declare function nameSession(name: string): string;
/** Returns the query that brings back the name which the tag has replaced, unless the program has set another. */
export declare function untagSession(id: string, application: string): string;
export declare const showBranch = "SHOW gavel.branch";
export declare const findCursor = "SELECT name FROM pg_catalog.pg_cursors WHERE name = 'gavel_guard'";
/**
 * It has a row if the branch has written nothing, also not by way of an extension, and its COMMIT has no reason to fail.
 * The branch is then read-only.
 */
export declare const sealReader: string;
/** Returns a statement that fails unless the open transaction is the branch. */
export declare function checkBranch({ preparedName }: BranchAnswer): string;
/** Returns the statements that end a branch. With `evidence` they return the two rows that `parseEvidence` reads. */
export declare function prepareBranch({ readOnly, preparedName, owner }: BranchAnswer, evidence: boolean): string[];
export declare function parseEvidence(rows: (string | null)[][]): Evidence;
