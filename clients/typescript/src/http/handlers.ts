import type { IncomingMessage, ServerResponse } from "node:http";

import { bindChannel, currentContext, runIn } from "../context.js";
import type { Context } from "../context.js";
import { watchExpress } from "./express.js";

interface Listeners {
  onError(error: unknown): void;
  /** Must fail the transaction. */
  onLostContext(): void;
}

const byRequest = new WeakMap<IncomingMessage, Handlers>();

/** Runs the handlers of one request in its transaction, and tracks their ends. Create it in the transaction's context. */
export class Handlers {
  readonly #context: Context;
  readonly #listeners: Listeners;
  readonly #ends: Promise<void>[] = [];
  readonly #releases: (() => void)[] = [];

  static of(request: IncomingMessage): Handlers | undefined {
    return byRequest.get(request);
  }

  /**
   * Fastify lets a library choose the context of a handler, but not the context of a hook. If the context is lost, a hook may
   * have worked outside the transaction. The handler then runs in the failed transaction, which rejects its work.
   */
  static watchFastify(): void {
    bindChannel("tracing:fastify.request.handler:start", (event) => {
      const { raw } = (event as { request: { raw: IncomingMessage } }).request;
      const [handlers, context] = [byRequest.get(raw), currentContext()];
      if (!handlers) return context.request ? undefined : context;
      if (context.request === raw) return context;
      handlers.#listeners.onLostContext();
      return handlers.#context;
    });
  }

  constructor(request: IncomingMessage, response: ServerResponse, listeners: Listeners) {
    this.#context = { ...currentContext(), request };
    this.#listeners = listeners;
    byRequest.set(request, this);
    // A request emits its events in the context of its socket. A handler that starts from "end" would miss the transaction.
    const emit = request.emit.bind(request) as (...event: unknown[]) => boolean;
    request.emit = (...event: unknown[]) => this.#enter(() => emit(...event));
    // A handler may wait until its response is sent, as `pipeline` does. The response must not wait for that handler.
    response.on("newListener", (event) => {
      if (event === "finish" || event === "close") for (const release of this.#releases.splice(0)) release();
    });
    watchExpress(request, runHandler);
  }

  /** Calls a handler, and passes on its result or error. */
  run(handler: () => unknown): unknown {
    let release = (): void => undefined;
    this.#ends.push(new Promise((resolve) => this.#releases.push((release = resolve))));
    const rethrow = (error: unknown) => {
      this.#listeners.onError(error);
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
    return currentContext().request === this.#context.request ? run() : runIn(this.#context, run);
  }
}

function runHandler(request: IncomingMessage, handler: () => unknown): unknown {
  const handlers = byRequest.get(request);
  return handlers ? handlers.run(handler) : handler();
}
