// Express has no hook around its handlers. It sets `request.params` before it calls a layer, and `request.route` before it
// calls a route's handlers.
import type { IncomingMessage } from "node:http";

import { checkNames } from "../../base/library.js";
import type { Library } from "../../base/library.js";
import { patchMethod } from "../../base/patch.js";
import { shareState } from "../../base/shared.js";
import { runIn } from "../../core/context.js";
import { currentHttpContext } from "./context.js";
import type { HttpContext } from "./context.js";

// The alternatives are the names in Express 4 and 5.
export const library = {
  title: "Express", packageName: "express", minimumVersion: "4.16",
  names: {
    app: ["_router.stack|router.stack"],
    layer: ["handle", "handle_request|handleRequest", "handle_error|handleError"],
    route: ["stack"],
  },
} satisfies Library;

export interface ExpressListeners {
  readonly onError: (error: unknown) => void;
  /** Must fail the transaction. */
  readonly onUnsupported: (error: unknown) => void;
}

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
  app?: { _router?: Router; router?: Router; request?: object };
  route?: Router;
  params?: unknown;
}

/** Calls a route's handler for any request. */
type RunHandler = (request: IncomingMessage, handler: () => unknown) => unknown;

// The position of the request among the parameters of each method. The response and `next` follow it.
const layerMethods = { handleRequest: 0, handleError: 1, handle_request: 0, handle_error: 1 };
const patchedClasses = new WeakSet();
const latestSteps = shareState("express.latestSteps", new WeakMap<object, HttpContext>());
const errorListeners = shareState("express.errorListeners", new WeakMap<object, (error: unknown) => void>());
// `next` treats every other truthy argument as an error.
const skipSignals: unknown[] = ["route", "router"];

/**
 * Patches Express as the request reaches it. Route handlers then run through `runHandler`. `next` keeps the context, and
 * passes its errors to `onError`.
 */
export function watchExpress(request: Request, runHandler: RunHandler, listeners: ExpressListeners): void {
  errorListeners.set(request, listeners.onError);
  watchProperty(request, "route", () => {
    try {
      // A program may assign its own value, which lacks the methods of a Route.
      if (isExpress(request) && "all" in Object(request.route)) checkNames(library, "route", request.route);
    } catch (error) {
      // Express may have continued in a callback, where an exception would end the process.
      listeners.onUnsupported(error);
    }
    for (const layer of listLayers(request.route)) wrapHandler(layer, runHandler);
  });
  watchProperty(request, "params", () => patchLayers(request));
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

function listLayers(router: Router | undefined): Layer[] {
  return Array.isArray(router?.stack) ? (router.stack as Layer[]) : [];
}

function wrapHandler(layer: Layer, runHandler: RunHandler): void {
  if (typeof layer.handle !== "function" || layer.handle.length > 3) return;
  patchMethod(layer, "handle", (handle, [request]) => runHandler(request, () => handle()));
}

/** Express documents `app.request` as the prototype of its requests. */
function isExpress(request: Request): boolean {
  return request.app?.request === Object.getPrototypeOf(request);
}

/**
 * Makes all layers of the request's copy of Express keep the context. It does nothing for other frameworks. Throws if Express
 * lacks a required name, because a handler could then run outside its transaction.
 */
export function patchLayers(request: Request): void {
  const { app } = request;
  const [layer] = listLayers(app?._router ?? app?.router);
  const prototype = layer && (Object.getPrototypeOf(layer) as Record<string, Handler>);
  if (prototype && patchedClasses.has(prototype)) return;
  if (isExpress(request)) checkNames(library, layer ? "layer" : "app", layer ?? app);
  if (!prototype) return;
  patchedClasses.add(prototype);
  for (const [name, position] of Object.entries(layerMethods)) {
    if (name in prototype) patchLayerMethod(prototype, name, position);
  }
}

function patchLayerMethod(prototype: Record<string, Handler>, name: string, position: number): void {
  patchMethod(prototype, name, (proceed, args) => {
    const [request, next] = [args[position] as object, args[position + 2] as Handler];
    return runStep(request, findContext(request), () => {
      const { step } = currentHttpContext();
      const boundNext: Handler = (...reason) => {
        if (reason[0] && !skipSignals.includes(reason[0])) errorListeners.get(request)?.(reason[0]);
        return runStep(request, findContext(request, step), () => next(...reason));
      };
      return proceed(...args.slice(0, position + 2), boundNext);
    });
  });
}

/** Runs the next middleware or handler of a request, and saves its context for `findContext`. */
export function runStep<T>(request: object, context: HttpContext, run: () => T): T {
  const latest = { ...context, step: { startedAt: performance.now() } };
  latestSteps.set(request, latest);
  return runIn(latest, run);
}

/**
 * Returns the context in which a request continues. A step may change the context, for example by beginning a transaction.
 * But it may also continue in the callback of a shared connection, with the context of the code that opened the connection.
 */
function findContext(request: object, callingStep?: object): HttpContext {
  const [current, latest] = [currentHttpContext(), latestSteps.get(request)];
  if (!latest) return current;
  const isOwn = current.step ? [latest.step, callingStep].includes(current.step) : hasNewTransaction(current, latest);
  return isOwn ? current : latest;
}

/**
 * Reports whether a step has begun the request's transaction in a callback without context, such as a listener for "end".
 * A transaction that is older than the step, or serves another request's caller, belongs to other code.
 */
function hasNewTransaction({ scopes: [scope], request }: HttpContext, { ambient, step }: HttpContext): boolean {
  return !ambient && !request && !!step && !!scope?.running && scope.startedAt >= step.startedAt;
}
