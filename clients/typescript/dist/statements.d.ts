import type { BranchAnswer } from "./api.js";
/** A complete text, or a text whose values can be bound as parameters. */
export type Statement = string | {
    readonly template: string;
    readonly values: string[];
};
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
/** What the program may have run that no guard has checked. */
export type History = "nothing" | "leads" | "queries";
export interface Marker {
    /** The value of gavel.branch: the prepared name, unless the branch began without a transaction id. */
    readonly preparedName: string;
    readonly readOnly?: boolean | undefined;
}
/** Returns the transaction that raises the tokens of locks. `left` is in milliseconds. */
export declare function raiseFences(fences: readonly Fence[], left: number): string[];
export declare function setIsolation(level: string | undefined): string[];
/**
 * Returns the statements that make an open transaction a branch. They take its snapshot. They return a row with the
 * isolation level, and then a row for each fence. The id may be "".
 */
export declare function guardBranch(id: string, { preparedName, readOnly }: Marker, left: number, fences: readonly Fence[], history?: History): Statement[];
/** Returns the least that makes an open transaction a branch. It takes no snapshot. */
export declare function nameBranch({ readOnly, preparedName }: Marker): string;
export declare const idleLimit = "idle_in_transaction_session_timeout";
/** Returns a statement without a snapshot for that limit of `guardBranch`. `shown` is the session's value. */
export declare function limitIdleTime(shown: string, left: number): string;
export declare function serverLimit(left: number): string;
/** Returns the keys of the advisory lock by which the coordinator knows the sessions of a transaction. */
export declare function tagKeys(id: string): [string, string];
/** Returns the application_name that stands in for that advisory lock. */
export declare function tagOf(id: string): string;
/** Returns a statement that fails unless the open transaction is the branch. */
export declare function checkBranch({ preparedName }: Marker): string;
/** Returns the statements that prepare a branch. `parseEvidence` reads their last two rows. */
export declare function prepareBranch(branch: BranchAnswer, marker: Marker): Statement[];
/** Returns the statements with which the program ends a branch on its own connection. */
export declare function prepareManually(branch: BranchAnswer): string[];
/** Adds the cure to an error of `prepareBranch`. `completed` counts the statements before the error. */
export declare function explainPrepareError(branch: BranchAnswer, cause: Error & {
    code?: string;
    routine?: string;
}, completed: number): Error;
export declare function parseEvidence(rows: (string | null)[][]): Evidence;
/** Returns the database at which the coordinator looks for a branch, or "" if the coordinator does not say. */
export declare function registeredIdentity({ at }: BranchAnswer): string;
/** Replaces the parameters of a text by the literals of strings. */
export declare function fill(template: string, ...values: string[]): string;
export declare function substitute(template: string, literals: string[]): string;
export declare function inline(statement: Statement): string;
