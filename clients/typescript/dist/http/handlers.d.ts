import { IncomingMessage } from "node:http";
import type { ServerResponse } from "node:http";
import type { Context } from "../context.js";
interface Listeners {
    onError(error: unknown): void;
    /** Must fail the transaction. */
    onLostContext(): void;
}
/** Runs the handlers of one request in its transaction, and tracks their ends. Create it in the transaction's context. */
export declare class Handlers {
    #private;
    readonly listeners: Listeners;
    static of(request: IncomingMessage): Handlers | undefined;
    constructor(request: IncomingMessage, response: ServerResponse, listeners: Listeners);
    /** Counts a handler as running until `end` is called, and returns its context. */
    start(): {
        context: Context;
        end: () => void;
    };
    /** Calls a handler, and passes on its result or error. */
    run(handler: () => unknown): unknown;
    /** Waits until each handler has returned, or may be waiting for the delivery of the response. */
    waitForEnd(): Promise<void>;
}
/**
 * Reports whether a request without a transaction continues in the context of another request by accident. An injected
 * request, as of Fastify's `inject`, is a call within the process, so it belongs to the transaction around it.
 */
export declare function hasForeignContext(request: object): boolean;
export {};
