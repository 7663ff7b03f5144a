import type { IncomingMessage } from "node:http";
import type { Context } from "../context.js";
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
/**
 * Patches Express as the request reaches it. Route handlers then run through `runHandler`. `next` keeps the context, and
 * passes its errors to `onError`.
 */
export declare function watchExpress(request: Request, runHandler: RunHandler, onError: (error: unknown) => void): void;
/** Makes all layers of the request's copy of Express keep the context. It does nothing for other frameworks. */
export declare function patchLayers({ app }: Request): void;
/** Runs the next middleware or handler of a request, and saves its context for `findContext`. */
export declare function runStep<T>(request: object, context: Context, run: () => T): T;
export {};
