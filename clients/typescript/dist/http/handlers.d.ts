import type { IncomingMessage, ServerResponse } from "node:http";
interface Listeners {
    onError(error: unknown): void;
    /** Must fail the transaction. */
    onLostContext(): void;
}
/** Runs the handlers of one request in its transaction, and tracks their ends. Create it in the transaction's context. */
export declare class Handlers {
    #private;
    static of(request: IncomingMessage): Handlers | undefined;
    /**
     * Fastify lets a library choose the context of a handler, but not the context of a hook. If the context is lost, a hook may
     * have worked outside the transaction. The handler then runs in the failed transaction, which rejects its work.
     */
    static watchFastify(): void;
    constructor(request: IncomingMessage, response: ServerResponse, listeners: Listeners);
    /** Calls a handler, and passes on its result or error. */
    run(handler: () => unknown): unknown;
    /** Waits until each handler has returned, or may be waiting for the delivery of the response. */
    waitForEnd(): Promise<void>;
}
export {};
