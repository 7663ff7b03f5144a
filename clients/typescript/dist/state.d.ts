import type { Barrier } from "./barrier.js";
import type { Scope } from "./context.js";
import { DatabaseErrors } from "./failures.js";
import type { LockLease } from "./lock.js";
import type { PoolGate } from "./pool-gate.js";
import type { Service } from "./service.js";
/** What the branches of a transaction have in common. */
export interface Settings {
    readonly label: string;
    /** In milliseconds from now. */
    readonly timeout: number;
    readonly isolation: string | undefined;
    /** The transaction is read committed over databases. */
    readonly isIsolated: boolean;
    readonly locks: readonly LockLease[];
    /** The function runs again after a conflict. */
    readonly hasRetries: boolean;
    /** A retry may follow this run. In a part, the caller decides that. */
    readonly canRetry?: boolean;
    /** The registered pools, if the application has opted in. */
    readonly sources: ReadonlyMap<string, object> | undefined;
    readonly poolGate: PoolGate;
    /** The resources that the transaction has named. */
    readonly resources?: readonly string[];
    /** All branches commit plainly. */
    readonly isTest: boolean;
    /** The id of the caller's transaction, if this process only takes part. */
    readonly partOf?: string;
}
/**
 * Whether a transaction takes work, and why not.
 *
 *     open ── the function ends ──▶ preparing ── the commit is asked for ──▶ sealed
 *
 * It can fail in the first two phases. The first failure counts, unless a later one is heuristic.
 */
export declare class State {
    #private;
    /** It is "" until the coordinator has begun the transaction. */
    id: string;
    readonly isPart: boolean;
    readonly isTest: boolean;
    readonly isRegistered: boolean;
    /** The requests to other services that have no response yet. */
    pendingCalls: number;
    /** Counts the finished requests for the barriers. In a part it starts at 1, for the caller's work. */
    foreignWork: number;
    /** A service's error response has failed the transaction. */
    isCallFailure: boolean;
    readonly isolation: string | undefined;
    readonly isIsolated: boolean;
    readonly barriers: Barrier[];
    readonly hasRetries: boolean;
    readonly locks: readonly LockLease[];
    readonly scope: Scope;
    phase: "open" | "preparing" | "sealed";
    failure: Error | undefined;
    readonly databaseErrors: DatabaseErrors;
    /** The failure came from outside the function, so it is the outcome even if the function throws another error. */
    overridesThrown: boolean;
    constructor(service: Service, settings: Settings, onFailure: (failure: Error) => void);
    /** Returns the milliseconds until the timeout, at least 1. */
    left(): number;
    /** After this, only the coordinator can fail the transaction. */
    seal(): void;
    /** Fails the transaction after its timeout. The timer comes too late if the program has blocked the event loop. */
    expireIfLate(): void;
    /** Throws if the transaction has failed. */
    check(): void;
    /** Returns the failure as a new object, because libraries change the errors that they get. */
    copyFailure(): Error | undefined;
    /** Returns why a new statement cannot run, or undefined if it can. */
    refuseNewWork(): Error | undefined;
    /** Fails the transaction, and returns the failure that counts. */
    fail(error: Error): Error;
    /** Records a database's error for the failure report. After a failure, further errors are only consequences. */
    recordError(resource: string, error: unknown): void;
    failAt(resource: string, cause: unknown): Error;
    /** Fails the transaction with advice, which is its outcome even if a library wraps the error of the statement. */
    failWithAdvice(advice: string): Error;
    /** Fails the transaction to end a cycle of waits for pools. */
    failInPoolDeadlock(resource: string, reason: string): void;
    /** A TypeError stays what it is: the program is wrong. */
    failCall(resource: string, cause: unknown): Error;
    failHeuristically(resource: string, cause: unknown): Error;
    /** Waits for a promise, and throws as soon as the transaction fails. */
    race<T>(promise: Promise<T>): Promise<T>;
    /** Waits for a statement. If that takes long, the coordinator may name the transaction as the victim of a deadlock. */
    watch<T>(resource: string, statement: Promise<T>): Promise<T>;
    /** Passes the barrier of a branch, or fails the transaction and throws. */
    awaitCommits(resource: string, branch: number): Promise<void>;
}
