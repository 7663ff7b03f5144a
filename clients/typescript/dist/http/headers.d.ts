import type { Vote } from "../service.js";
export declare const idHeader = "gavel-transaction-id";
export declare const deadlineHeader = "gavel-deadline";
export declare const votesHeader = "gavel-votes";
/** The transaction of a request. */
export interface Caller {
    readonly id: string;
    /** In milliseconds, if the request has a deadline. */
    readonly timeout: number | undefined;
}
/** Returns the transaction of a request that has an id. Throws for malformed headers. */
export declare function parseCaller(headers: Record<string, string | string[] | undefined>): Caller;
export declare function encodeVotes(id: string, votes: Vote[]): string;
/** Returns undefined if the header is malformed, or belongs to another transaction. */
export declare function decodeVotes(id: string, header: string): Vote[] | undefined;
