import type { Coordinators } from "./coordinators.js";
export interface Failure {
    readonly resource: string;
    readonly sqlstate: string;
}
/** Returns the reason for a rollback. The database's message may have the application's data. */
export declare function describeFailure({ resource, sqlstate }: Failure): string;
/** The errors of one transaction's databases. */
export declare class DatabaseErrors {
    #private;
    record(resource: string, error: unknown): void;
    recordSuccess(resource: string): void;
    /** Returns the failure that has ended the transaction. An error can leave the function through a savepoint. */
    findCause(thrown: unknown): Failure | undefined;
}
/** Sends each batch at most once. Neither its timer nor its request keeps the process alive. */
export declare class FailureReporter {
    #private;
    constructor(coordinators: Coordinators);
    countLocalCommit(): void;
    record(failure: Failure, hasId: boolean): void;
    /** Sends the pending failures, and keeps the process alive for a short time to do so. */
    close(): Promise<void>;
}
