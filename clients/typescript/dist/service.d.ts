import { CallError } from "./api.js";
import type { Answer, Method } from "./api.js";
import type { Coordinators, Hints } from "./coordinators.js";
import { AbortedError, HeuristicError, RefusedError } from "./errors.js";
import { FailureReporter } from "./failures.js";
import type { BeginRequest, Begun } from "./prefetch.js";
import type { Evidence } from "./statements.js";
/** What an answer may take beyond the wait that its request allows, in milliseconds. */
export declare const responseMargin = 5000;
/** How long a call may keep the program if a timeout at the coordinator has the same effect. */
export declare const notifyLimits: {
    attempt: number;
    start: number;
    total: number;
};
export interface Vote {
    branch: number;
    vote: "VOTE_YES" | "VOTE_NO" | "VOTE_READ_ONLY" | "VOTE_UNKNOWN";
    evidence?: Evidence;
    working?: string;
    reason?: string;
    sqlstate?: string;
}
/** The coordinator's calls for transactions. It turns their failures into outcomes. */
export declare class Service {
    #private;
    readonly reporter: FailureReporter;
    constructor(coordinators: Coordinators, connectTimeout: number, patience: number);
    close(): void;
    begin(request: BeginRequest): Promise<Begun>;
    /** Runs a whole transaction. Without a key of the program, it has a new one. */
    execute(request: object, key: string | undefined, timeout: number): Promise<Answer>;
    /** Returns when a transaction is known to be committed, and throws any other outcome. */
    wait(id: string, patience?: number): Promise<void>;
    /** Makes a call that may be repeated, and decides nothing. */
    call(method: Method, request: object, hints?: Hints): Promise<Answer>;
    /**
     * Asks for the commit until the outcome is known, and returns the resources that have yet to commit. With `complete`, a
     * branch without a vote makes the transaction roll back.
     */
    commit(id: string, votes: Vote[], nextBegin: string | undefined, complete: boolean): Promise<string[]>;
    /** Rolls back, by votes if there are any. Returns the error if the coordinator knows of a heuristic outcome. */
    rollBack(id: string, reason: string, votes: Vote[]): Promise<HeuristicError | undefined>;
    /** Passes the barrier of a branch, or announces calls with branch 0. Returns the outcome of the transaction if that is refused. */
    awaitCommits(id: string, resource: string, branch: number, signal: AbortSignal): Promise<AbortedError | undefined>;
    /** Reports whether a transaction that waits at a resource is the victim of a deadlock, until the signal is aborted. */
    awaitDeadlock(id: string, resource: string, left: number, signal: AbortSignal): Promise<boolean>;
}
/** Returns a failure that leaves the outcome open, and throws the outcome that any other one tells. */
export declare function throwIfOutcome(error: unknown): CallError;
export declare function refusedError(failure: CallError, more?: string): RefusedError;
