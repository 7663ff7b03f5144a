/** What an answer of the API has, as far as this package reads it. */
export interface Answer {
    transactionId?: string;
    branches?: BranchAnswer[];
    ask?: boolean;
    timeout?: string;
    lock?: {
        token?: string;
        left?: string;
        logId?: string;
    };
    transaction?: TransactionAnswer;
    next?: unknown;
    absentCalls?: string[];
    pendingResources?: string[];
    results?: {
        rowsAffected?: string;
        columns?: string[];
        rows?: {
            values?: Record<string, unknown>[];
        }[];
    }[];
}
export interface BranchAnswer {
    branch: number;
    resource: string;
    preparedName: string;
    owner?: {
        role?: string;
        finisher?: string;
    };
    readOnly?: boolean;
    at?: {
        identity?: {
            system?: string;
            database?: number;
        };
    };
}
export interface TransactionAnswer {
    transactionId: string;
    outcome?: string;
    reason?: string;
    cause?: string;
    sqlstate?: string;
    resource?: string;
}
/** Reasons for which a barrier ends the transaction. The coordinator that returns them is active, and has waited already. */
export declare const barrierRefusals: string[];
interface CallDetails {
    reason?: string;
    metadata?: Record<string, string>;
    isUnsent?: boolean;
    isTimeout?: boolean;
    cause?: unknown;
}
/** A call that got an error, or no valid response. */
export declare class CallError extends Error {
    readonly code: string;
    readonly reason: string;
    readonly metadata: Record<string, string>;
    /** The error is the outcome of the transaction. */
    readonly isOutcome: boolean;
    /** A retry cannot succeed. A coordinator that has lost its log only sends its clients to the next coordinator. */
    readonly isFinal: boolean;
    readonly isTimeout: boolean;
    mayHaveEffect: boolean;
    constructor(message: string, code: string, details?: CallDetails);
}
type Json = Record<string, unknown>;
/** Reports whether a value is a response to BeginTransaction. */
export declare function isBegun(value: unknown): value is Answer;
/** For each method, reports whether a body with status 200 comes from a coordinator. */
declare const validators: {
    BeginTransaction: typeof isBegun;
    EnlistBranch: ({ branches }: Json) => boolean;
    CommitTransaction: ({ transaction }: Json) => boolean;
    ExecuteTransaction: ({ transaction }: Json) => boolean;
    GetTransaction: ({ transaction }: Json) => boolean;
    AwaitCommits: (body: Json) => boolean;
    AwaitDeadlock: ({ cycle }: Json) => boolean;
    KeepAlive: ({ absentCalls }: Json) => boolean;
    AcquireLock: ({ lock }: Json) => boolean;
    RenewLock: ({ lock }: Json) => boolean;
    RollbackTransaction: () => boolean;
    ReleaseLock: () => boolean;
    ReportFailures: () => boolean;
};
export type Method = keyof typeof validators;
export declare function pathOf(method: Method): string;
/** Returns the response to a successful call. Throws a CallError for any other status or body. */
export declare function parseResponse(method: Method, request: object, status: number, text: string, origin: string): Answer;
export {};
