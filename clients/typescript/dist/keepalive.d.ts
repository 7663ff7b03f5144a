import type { Answer, Method } from "./api.js";
/** One attempt of a call. */
export interface CallAttempt {
    readonly number: string;
    readonly started: number;
    /** Closes the connection. It is set until the response starts. */
    abandon?: (() => void) | undefined;
    isAbsent?: boolean;
    isAbandoned?: boolean;
}
/** The coordinator and the credentials of a successful call. */
export interface Route {
    index: number;
    authorization: string | undefined;
}
/** Calls KeepAlive. The index may exceed the number of coordinators. */
type Send = (route: Route, request: object, timeout: number) => Promise<Answer>;
/** Makes one KeepAlive call after another, unless the client is idle. It does not keep the process alive. */
export declare class KeepAlive {
    #private;
    readonly id: `${string}-${string}-${string}-${string}-${string}`;
    constructor(send: Send);
    startAttempt(canAbandon: boolean): CallAttempt;
    endAttempt(attempt: CallAttempt, method: Method, request: object): void;
    recordSuccess(route: Route | undefined, method: Method, request: object, answer: Answer): void;
}
export {};
