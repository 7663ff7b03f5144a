import type { IncomingMessage, ServerResponse } from "node:http";

import { currentContext, runOutside, runWith } from "../context.js";
import type { Context } from "../context.js";

/** A handler of an Express route. An error handler has a fourth parameter. */
interface Layer {
  handle: (request: IncomingMessage, response: unknown, next: unknown) => unknown;
}

const byRequest = new WeakMap<IncomingMessage, Handlers>();
const wrappedLayers = new WeakSet<Layer>();

/** Runs the handlers of one request in its transaction, and tracks their ends. Create it in the transaction's context. */
export class Handlers {
  readonly #context: Context;
  readonly #onError: (error: unknown) => void;
  readonly #ends: Promise<void>[] = [];
  readonly #releases: (() => void)[] = [];

  static of(request: IncomingMessage): Handlers | undefined {
    return byRequest.get(request);
  }

  constructor(request: IncomingMessage, response: ServerResponse, onError: (error: unknown) => void) {
    this.#context = { ...currentContext(), request };
    this.#onError = onError;
    byRequest.set(request, this);
    // A request emits its events in the context of its socket. A handler that starts from "end" would miss the transaction.
    const emit = request.emit.bind(request) as (...event: unknown[]) => boolean;
    request.emit = (...event: unknown[]) => this.#enter(() => emit(...event));
    // A handler may wait until its response is sent, as `pipeline` does. The response must not wait for that handler.
    response.on("newListener", (event) => {
      if (event === "finish" || event === "close") for (const release of this.#releases.splice(0)) release();
    });
    watchRoutes(request);
  }

  /** Calls a handler, and passes on its result or error. */
  run(handler: () => unknown): unknown {
    let release = (): void => undefined;
    this.#ends.push(new Promise((resolve) => this.#releases.push((release = resolve))));
    const rethrow = (error: unknown) => {
      this.#onError(error);
      throw error;
    };
    let result: unknown;
    try {
      result = this.#enter(handler);
      return result instanceof Promise ? result.catch(rethrow).finally(release) : result;
    } catch (error) {
      return rethrow(error);
    } finally {
      if (!(result instanceof Promise)) release();
    }
  }

  /** Waits until each handler has returned, or may be waiting for the delivery of the response. */
  async waitForEnd(): Promise<void> {
    for (const end of this.#ends) await end;
  }

  /** Restores the context if other middleware has lost it. */
  #enter<T>(run: () => T): T {
    return currentContext().request === this.#context.request ? run() : runOutside(() => runWith(this.#context, run));
  }
}

/** Express has no hook around a route's handlers, but it sets `request.route` before it calls them. */
function watchRoutes(request: IncomingMessage & { route?: { stack?: unknown } }): void {
  let { route } = request;
  const set = (next: typeof route) => {
    route = next;
    if (Array.isArray(route?.stack)) for (const layer of route.stack as Layer[]) wrapLayer(layer);
  };
  set(route);
  Object.defineProperty(request, "route", { configurable: true, enumerable: true, get: () => route, set });
}

function wrapLayer(layer: Layer): void {
  const { handle } = layer;
  if (wrappedLayers.has(layer) || typeof handle !== "function" || handle.length > 3) return;
  wrappedLayers.add(layer);
  layer.handle = (request, response, next) => {
    const handlers = Handlers.of(request);
    return handlers ? handlers.run(() => handle(request, response, next)) : handle(request, response, next);
  };
}
