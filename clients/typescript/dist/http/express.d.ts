import type { IncomingMessage } from "node:http";
interface Router {
    stack?: unknown;
}
interface Request extends IncomingMessage {
    app?: {
        _router?: Router;
        router?: Router;
    };
    route?: Router;
    params?: unknown;
}
/** Calls a route's handler for any request. */
type RunHandler = (request: IncomingMessage, handler: () => unknown) => unknown;
/** Patches Express as the request reaches it. Route handlers then run through `runHandler`, and `next` keeps the context. */
export declare function watchExpress(request: Request, runHandler: RunHandler): void;
export {};
