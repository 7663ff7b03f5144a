import { IncomingMessage } from "node:http";
import type { ServerResponse } from "node:http";
import { Http2ServerRequest } from "node:http2";

import { shareState } from "../../base/shared.js";
import { runIn } from "../../core/context.js";
import { currentHttpContext } from "./context.js";
import type { HttpContext } from "./context.js";
import { runStep, watchExpress } from "./express.js";
import type { ExpressListeners } from "./express.js";

interface Listeners extends ExpressListeners {
  /** Must fail the transaction. */
  onLostContext(): void;
}

const byRequest = shareState("handlers", new WeakMap<IncomingMessage, Handlers>());

/** Runs the handlers of one request in its transaction, and tracks their ends. Create it in the transaction's context. */
export class Handlers {
  readonly #context: HttpContext;
  readonly #request: IncomingMessage;
  readonly #ends: Promise<void>[] = [];
  readonly #releases: (() => void)[] = [];

  static of(request: IncomingMessage): Handlers | undefined {
    return byRequest.get(request);
  }

  constructor(request: IncomingMessage, response: ServerResponse, readonly listeners: Listeners) {
    this.#context = { ...currentHttpContext(), request };
    this.#request = request;
    byRequest.set(request, this);
    // A request emits its events in the context of its socket. A handler that starts from "end" would miss the transaction.
    const emit = request.emit.bind(request) as (...event: unknown[]) => boolean;
    request.emit = (...event: unknown[]) => runIn(this.#findContext(), () => emit(...event));
    // A handler may wait until its response is sent, as `pipeline` does. The response must not wait for that handler.
    response.on("newListener", (event) => {
      if (event !== "finish" && event !== "close") return;
      for (const end of this.#findContext().handlerEnds ?? this.#releases) end();
    });
    watchExpress(request, runHandler, listeners);
  }

  /** Counts a handler as running until `end` is called, and returns its context. */
  start(): { context: HttpContext; end: () => void } {
    let end = (): void => undefined;
    this.#ends.push(new Promise((resolve) => this.#releases.push((end = resolve))));
    const outer = this.#findContext();
    return { context: { ...outer, handlerEnds: [end, ...(outer.handlerEnds ?? [])] }, end };
  }

  /** Calls a handler, and passes on its result or error. */
  run(handler: () => unknown): unknown {
    const { context, end } = this.start();
    const rethrow = (error: unknown) => {
      this.listeners.onError(error);
      throw error;
    };
    let result: unknown;
    try {
      result = runStep(this.#request, context, handler);
      return result instanceof Promise ? result.catch(rethrow).finally(end) : result;
    } catch (error) {
      return rethrow(error);
    } finally {
      if (!(result instanceof Promise)) end();
    }
  }

  /** Waits until each handler has returned, or may be waiting for the delivery of the response. */
  async waitForEnd(): Promise<void> {
    for (const end of this.#ends) await end;
  }

  /** Returns the current context, or the request's first context if other middleware has lost it. */
  #findContext(): HttpContext {
    return currentHttpContext().request === this.#request ? currentHttpContext() : this.#context;
  }
}

/**
 * Reports whether a request without a transaction continues in the context of another request by accident. An injected
 * request, as of Fastify's `inject`, is a call within the process, so it belongs to the transaction around it.
 */
export function hasForeignContext(request: object): boolean {
  return !!currentHttpContext().request && (request instanceof IncomingMessage || request instanceof Http2ServerRequest);
}

function runHandler(request: IncomingMessage, handler: () => unknown): unknown {
  const handlers = byRequest.get(request);
  return handlers ? handlers.run(handler) : handler();
}
