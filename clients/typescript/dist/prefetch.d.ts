import type { Answer } from "./api.js";
import type { Coordinators } from "./coordinators.js";
export interface BeginRequest {
    readonly resources: readonly string[];
    readonly label: string;
    /** In milliseconds. */
    readonly timeout: number;
}
/** A transaction that the coordinator has begun. */
export interface Begun {
    readonly answer: Answer;
    /** In milliseconds from now. */
    readonly timeout: number;
    /** The header with which the commit requests the next transaction, if the client is busy. */
    readonly nextBegin?: string | undefined;
}
interface Entry {
    readonly answer: Answer;
    /** When the commit was sent, and `Coordinators.failures` at that time. */
    readonly sentAt: number;
    readonly failures: number;
}
/** Transactions that came with the response to a commit. Each saves a busy client one BeginTransaction call. */
export declare class Prefetcher {
    #private;
    constructor(coordinators: Coordinators);
    /** Returns a prefetched transaction if there is one. Otherwise the result has no `answer`. */
    take({ resources, label, timeout }: BeginRequest): Begun | {
        answer?: undefined;
        nextBegin?: string;
    };
    add(header: string, entry: Entry): void;
    /** Returns all transactions to the coordinator. */
    clear(): Promise<void>;
}
export {};
