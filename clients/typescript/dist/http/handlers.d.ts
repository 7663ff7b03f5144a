import type { IncomingMessage, ServerResponse } from "node:http";
/** Runs the handlers of one request in its transaction, and tracks their ends. Create it in the transaction's context. */
export declare class Handlers {
    #private;
    static of(request: IncomingMessage): Handlers | undefined;
    constructor(request: IncomingMessage, response: ServerResponse, onError: (error: unknown) => void);
    /** Calls a handler, and passes on its result or error. */
    run(handler: () => unknown): unknown;
    /** Waits until each handler has returned, or may be waiting for the delivery of the response. */
    waitForEnd(): Promise<void>;
}
