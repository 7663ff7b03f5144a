// Express has no hook around its handlers. It sets `request.params` before it calls a layer, and `request.route` before it
// calls a route's handlers.
import type { IncomingMessage } from "node:http";

import { currentContext, runIn } from "../context.js";

type Handler = (...args: unknown[]) => unknown;

/** Holds one middleware or handler. An error handler has a fourth parameter. */
interface Layer {
  handle: (request: IncomingMessage, response: unknown, next: unknown) => unknown;
}

interface Router {
  stack?: unknown;
}

interface Request extends IncomingMessage {
  // In Express 4, reading `router` throws.
  app?: { _router?: Router; router?: Router };
  route?: Router;
  params?: unknown;
}

/** Calls a route's handler for any request. */
type RunHandler = (request: IncomingMessage, handler: () => unknown) => unknown;

// The names in Express 5 and 4. The last parameters of each method are the request, the response and `next`.
const layerMethods = ["handleRequest", "handleError", "handle_request", "handle_error"];
const patched = new WeakSet();

/** Patches Express as the request reaches it. Route handlers then run through `runHandler`, and `next` keeps the context. */
export function watchExpress(request: Request, runHandler: RunHandler): void {
  watchProperty(request, "route", () => {
    for (const layer of layersOf(request.route)) wrapHandler(layer, runHandler);
  });
  watchProperty(request, "params", () => {
    const [layer] = layersOf(request.app?._router ?? request.app?.router);
    if (layer) patchLayerClass(Object.getPrototypeOf(layer) as Record<string, Handler | undefined>);
  });
}

/** Calls `onChange` now, and after each assignment. */
function watchProperty(request: Request, name: "route" | "params", onChange: () => void): void {
  let value = request[name];
  const set = (next: unknown) => {
    value = next;
    onChange();
  };
  Object.defineProperty(request, name, { configurable: true, enumerable: true, get: () => value, set });
  onChange();
}

function layersOf(router: Router | undefined): Layer[] {
  return Array.isArray(router?.stack) ? (router.stack as Layer[]) : [];
}

function wrapHandler(layer: Layer, runHandler: RunHandler): void {
  const { handle } = layer;
  if (patched.has(layer) || typeof handle !== "function" || handle.length > 3) return;
  patched.add(layer);
  layer.handle = (request, response, next) => runHandler(request, () => handle(request, response, next));
}

function patchLayerClass(prototype: Record<string, Handler | undefined>): void {
  if (patched.has(prototype)) return;
  patched.add(prototype);
  for (const name of layerMethods) {
    const method = prototype[name];
    if (!method) continue;
    prototype[name] = function (this: Layer, ...args) {
      return method.call(this, ...args.slice(0, -1), bindNext(args.at(-3), args.at(-1) as Handler));
    };
  }
}

/**
 * Middleware may call `next` from the callback of a shared connection. That callback has no context, or the context of the
 * request that opened the connection.
 */
function bindNext(request: unknown, next: Handler): Handler {
  const entered = currentContext();
  return (...args) => {
    const current = currentContext().request;
    return current === entered.request || current === request ? next(...args) : runIn(entered, () => next(...args));
  };
}
