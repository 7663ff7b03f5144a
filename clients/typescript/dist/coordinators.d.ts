import type { Answer, Method } from "./api.js";
import type { TLS, Token } from "./credentials.js";
/** How long a call may take, in milliseconds. */
export interface Limits {
    /** One attempt. */
    attempt: number;
    /** All attempts, while none of them can have had an effect. */
    start: number;
    /** All attempts, once one may have had an effect. */
    total: number;
    /** Ends the call early, and closes its connection. */
    signal?: AbortSignal;
}
/** Request headers, which an older coordinator ignores. */
export interface Hints {
    /** The transaction may hold rows. A stopping coordinator must still admit it, and it does not wait for an outage to end. */
    hasWork?: boolean;
    /** The request for the next transaction. Only the first attempt sends it. */
    nextBegin?: string | undefined;
}
/** The coordinators that share a log. One is active, and the others reject calls. */
export declare class Coordinators {
    #private;
    /** Counts the attempts that got no definite response. */
    failures: number;
    constructor(urls: string[], tls: TLS | undefined, token: Token | undefined);
    get hasTokenProvider(): boolean;
    get hasStandby(): boolean;
    /**
     * Calls a method until it has a definite response or the time is over. Throws the CallError of the last attempt, whose
     * `mayHaveEffect` covers all attempts. If the request is a function, it creates the request of each attempt.
     */
    call(method: Method, request: object | (() => object), limits: Limits, hints?: Hints): Promise<Answer>;
    /** Delivers a request at most once, in the background. Its error does not change the coordinator that other calls use. */
    notify(method: Method, request: object, timeout: number): Promise<void>;
    /** Closes the connections that no call uses. */
    close(): void;
}
