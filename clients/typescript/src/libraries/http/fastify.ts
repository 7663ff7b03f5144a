// Fastify announces the start and the end of each route handler on diagnostics channels.
import { subscribe } from "node:diagnostics_channel";
import type { IncomingMessage } from "node:http";

import { shareState } from "../../base/shared.js";
import { bindChannel } from "../../core/context.js";
import { currentHttpContext } from "./context.js";
import type { HttpContext } from "./context.js";
import { Handlers, hasForeignContext } from "./handlers.js";

/** All channels receive the same object for one call of a handler. */
interface HandlerCall {
  request: { raw: IncomingMessage };
  reply: { hijack(): unknown };
  async: boolean;
  error?: unknown;
}

const prefix = "tracing:fastify.request.handler:";
const onEnd = new WeakMap<HandlerCall, () => void>();
const channels = shareState("fastify.channels", { isWatched: false });

/** Tracks the handlers of all Fastify servers in this process. */
export function watchFastify(): void {
  if (channels.isWatched) return;
  channels.isWatched = true;
  const on = (event: string, listener: (call: HandlerCall) => unknown) =>
    subscribe(prefix + event, (call) => void listener(call as HandlerCall));
  bindChannel(prefix + "start", (call) => startHandler(call as HandlerCall));
  on("error", (call) => Handlers.of(call.request.raw)?.listeners.onError(call.error));
  on("end", (call) => call.async || onEnd.get(call)?.());
  on("asyncEnd", (call) => onEnd.get(call)?.());
}

/**
 * Returns the handler's context. If the context was lost, a hook may have worked outside the transaction. The handler then
 * runs in the failed transaction, which rejects its work.
 */
function startHandler(call: HandlerCall): HttpContext | undefined {
  const [handlers, current] = [Handlers.of(call.request.raw), currentHttpContext()];
  if (!handlers) return hasForeignContext(call.request.raw) ? undefined : current;
  if (current.request !== call.request.raw) handlers.listeners.onLostContext();
  const { context, end } = handlers.start();
  onEnd.set(call, end);
  // Fastify does not announce the end of a handler that takes over the raw response.
  const hijack = call.reply.hijack.bind(call.reply);
  call.reply.hijack = (...args) => {
    end();
    return hijack(...args);
  };
  return context;
}
