import type { Lease, Outcome } from "./adapters/lease.js";
import type { Context, Owner } from "./context.js";
import type { BranchAnswer } from "./api.js";
import { Guard } from "./guard.js";
import type { PgClient, Query } from "./pg.js";
import type { State } from "./state.js";
import * as sql from "./statements.js";
/**
 * The work of one transaction on one client of pg. Its steps run one after the other, and each answer is checked before
 * the next statement is sent:
 *
 *     begin ──▶ statements of the program ──▶ prepare ──▶ finish ──▶ release
 *       └───────────────┴── the transaction fails ──────────▲
 *
 * Without a lock or earlier work, `begin` sends nothing: BEGIN and the guard wait for the first statement.
 *
 * The guard's cursor takes the snapshot. Where that is too early, a transaction that began at the join begins again
 * without the cursor, and one that was open before joins without it. Both get it before the first statement that is not
 * one of a `Lead`.
 */
export declare class Branch implements Owner {
    #private;
    readonly resource: string;
    readonly lease: Lease;
    guard: Guard | undefined;
    /** Set when the branch is prepared. */
    evidence: sql.Evidence | undefined;
    /** The branch has voted without a PREPARE. It stays open, so its locks outlast the commits of the others. */
    isReader: boolean;
    /** The time from the join to the prepare, as the API writes it. */
    working: string;
    constructor(resource: string, lease: Lease, state: State);
    /** Takes the client at once if that is possible, so a statement that does not wait for `join` still comes after BEGIN. */
    begin(enlist: () => Promise<unknown> | undefined): Promise<void>;
    /** Takes the coordinator's description of the branch. */
    assign(answer: BranchAnswer): void;
    /** Returns the lease's connection, bound to this branch. */
    handle(): PgClient;
    /** Returns the client below all libraries, bound to this branch. */
    client(): PgClient;
    accept(query: Query): void;
    isEnding({ ending }: Context): boolean;
    lose(error: Error): void;
    /** The error that has left the branch in its failed state, if it is in that state. */
    get statementError(): Error | undefined;
    /** Waits for the statements that were accepted. */
    drain(): Promise<unknown>;
    /** Prepares the branch, unless it is a reader. Without a transaction id, it only gets ready for `commitPlainly`. */
    prepare(): Promise<void>;
    /** Commits the only branch of a transaction. Throws an AbortedError or an InDoubtError. */
    commitPlainly(): Promise<void>;
    /** Leaves the session outside a transaction, or closed. A prepared branch stays prepared. */
    finish(): Promise<void>;
    /** Finishes the branch, and gives its connection back. */
    release(outcome: Outcome): Promise<void>;
}
