// Express has no hook around its handlers. It sets `request.params` before it calls a layer, and `request.route` before it
// calls a route's handlers.
import type { IncomingMessage } from "node:http";

import { currentContext, runIn } from "../../core/context.js";
import type { Context } from "../../core/context.js";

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
const latestSteps = new WeakMap<object, Context>();
const errorListeners = new WeakMap<object, (error: unknown) => void>();
// `next` treats every other truthy argument as an error.
const skipSignals: unknown[] = ["route", "router"];

/**
 * Patches Express as the request reaches it. Route handlers then run through `runHandler`. `next` keeps the context, and
 * passes its errors to `onError`.
 */
export function watchExpress(request: Request, runHandler: RunHandler, onError: (error: unknown) => void): void {
  errorListeners.set(request, onError);
  watchProperty(request, "route", () => {
    for (const layer of layersOf(request.route)) wrapHandler(layer, runHandler);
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

function layersOf(router: Router | undefined): Layer[] {
  return Array.isArray(router?.stack) ? (router.stack as Layer[]) : [];
}

function wrapHandler(layer: Layer, runHandler: RunHandler): void {
  const { handle } = layer;
  if (patched.has(layer) || typeof handle !== "function" || handle.length > 3) return;
  patched.add(layer);
  layer.handle = (request, response, next) => runHandler(request, () => handle(request, response, next));
}

/** Makes all layers of the request's copy of Express keep the context. It does nothing for other frameworks. */
export function patchLayers({ app }: Request): void {
  const [layer] = layersOf(app?._router ?? app?.router);
  const prototype = layer && (Object.getPrototypeOf(layer) as Record<string, Handler | undefined>);
  if (!prototype || patched.has(prototype)) return;
  patched.add(prototype);
  for (const name of layerMethods) {
    const method = prototype[name];
    if (!method) continue;
    prototype[name] = function (this: Layer, ...args) {
      const [request, next] = [args.at(-3) as object, args.at(-1) as Handler];
      return runStep(request, findContext(request), () => {
        const { step } = currentContext();
        const boundNext: Handler = (...reason) => {
          if (reason[0] && !skipSignals.includes(reason[0])) errorListeners.get(request)?.(reason[0]);
          return runStep(request, findContext(request, step), () => next(...reason));
        };
        return method.call(this, ...args.slice(0, -1), boundNext);
      });
    };
  }
}

/** Runs the next middleware or handler of a request, and saves its context for `findContext`. */
export function runStep<T>(request: object, context: Context, run: () => T): T {
  const latest = { ...context, step: { startedAt: performance.now() } };
  latestSteps.set(request, latest);
  return runIn(latest, run);
}

/**
 * Returns the context in which a request continues. A step may change the context, for example by beginning a transaction.
 * But it may also continue in the callback of a shared connection, with the context of the code that opened the connection.
 */
function findContext(request: object, callingStep?: object): Context {
  const [current, latest] = [currentContext(), latestSteps.get(request)];
  if (!latest) return current;
  const isOwn = current.step ? [latest.step, callingStep].includes(current.step) : hasNewTransaction(current, latest);
  return isOwn ? current : latest;
}

/**
 * Reports whether a step has begun the request's transaction in a callback without context, such as a listener for "end".
 * A transaction that is older than the step, or serves another request's caller, belongs to other code.
 */
function hasNewTransaction({ scopes: [scope], request }: Context, { ambient, step }: Context): boolean {
  return !ambient && !request && !!step && !!scope?.running && scope.startedAt >= step.startedAt;
}
