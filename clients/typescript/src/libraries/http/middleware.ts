import type { IncomingMessage, ServerResponse } from "node:http";

import { describeError, emitWarning, RefusedError } from "../../base/errors.js";
import type { Ambient } from "../../core/ambient.js";
import { runOutside } from "../../core/context.js";
import { patchLayers } from "./express.js";
import { watchFastify } from "./fastify.js";
import { Handlers, hasForeignContext } from "./handlers.js";
import { encodeVotes, idHeader, parseCaller } from "./headers.js";
import type { Caller } from "./headers.js";
import { BufferedResponse } from "./response.js";

/** Middleware for node:http, Express and NestJS. `next` runs the handler, and may return its promise. */
export type Middleware = (request: IncomingMessage, response: ServerResponse, next: () => unknown) => unknown;

// These protocols report an error with status 200.
const hiddenOutcome = /^application\/(?:grpc|connect\+)/i;
const lostContext =
  "the request has continued outside the transaction's context, where work commits on its own; install gavel's " +
  "middleware after the middleware that loses the context, or bind callbacks with AsyncResource.bind";

/** `beginPart` returns this process's part of a caller's transaction, or throws if the client cannot take part. */
export function createMiddleware(beginPart: (caller: Caller) => Ambient): Middleware {
  watchFastify();
  return (request, response, next) => {
    // A chain may have the middleware twice.
    const handlers = Handlers.of(request);
    if (handlers) return handlers.run(next);
    patchLayers(request);
    // Earlier middleware may have continued in the context of another request.
    if (request.headers[idHeader] === undefined) return hasForeignContext(request) ? runOutside(next) : next();
    let caller: Caller | undefined, part: Ambient;
    try {
      caller = parseCaller(request.headers);
      part = beginPart(caller);
    } catch (error) {
      response.writeHead(caller ? 500 : 400, { "content-type": "text/plain; charset=utf-8" }).end(describeError(error));
      return undefined;
    }
    runOutside(() => serveRequest(part, request, response, next)).catch((error: unknown) => {
      emitWarning("the response to a caller could not be sent", error);
      response.destroy();
    });
    return undefined;
  };
}

async function serveRequest(part: Ambient, request: IncomingMessage, response: ServerResponse, next: () => unknown): Promise<void> {
  const { attempt } = part;
  const buffer = new BufferedResponse(response);
  const handler = { hasThrown: false };
  const failHandler = (cause: unknown) => {
    handler.hasThrown = true;
    return part.fail(new Error("the handler threw an error", { cause }));
  };
  const onLostContext = () => {
    emitWarning("a request could not take part in its caller's transaction", lostContext);
    return part.fail(new Error(lostContext));
  };
  const runHandler = async (handlers: Handlers) => {
    try {
      await handlers.run(next);
    } catch (error) {
      emitWarning("a handler failed within its caller's transaction", error);
      throw failHandler(error);
    }
    await buffer.ended;
  };
  const { votes, failure } = await attempt.runPart(part, async () => {
    // Until the head is written, a framework turns an error into a status.
    const onError = (error: unknown) => response.headersSent && failHandler(error);
    const handlers = new Handlers(request, response, { onLostContext, onError, onUnsupported: (error) => part.fail(error) });
    await Promise.race([runHandler(handlers), buffer.ended]);
    if (buffer.status < 400) await attempt.state.race(handlers.waitForEnd());
    if (buffer.status >= 400) {
      throw attempt.statementError() ?? new Error(`the handler answered ${String(buffer.status)}`);
    }
    if (buffer.headContext?.request !== request) throw onLostContext();
    if (hiddenOutcome.test(String(response.getHeader("content-type")))) {
      throw new Error("gRPC and Connect streams cannot take part, because their HTTP status does not show errors");
    }
  });
  // An empty list of votes means success, so a failed part without branches sends an empty header.
  const header = failure && votes.length === 0 ? "" : encodeVotes(attempt.state.id, votes);
  if (!failure || (buffer.isEnded && buffer.status >= 400)) buffer.send(header);
  else buffer.replace(header, handler.hasThrown ? 500 : chooseStatus(failure), failure.message);
}

function chooseStatus({ cause }: Error): number {
  return cause instanceof RefusedError && cause.retryable ? 503 : 409;
}
