import type { IncomingMessage, ServerResponse } from "node:http";

import type { Ambient } from "../ambient.js";
import { currentContext, runOutside, runWith } from "../context.js";
import { describe, RefusedError, warn } from "../errors.js";
import { encodeVotes, idHeader, parseCaller } from "./headers.js";
import type { Caller } from "./headers.js";
import { BufferedResponse } from "./response.js";

/** Middleware for node:http, Express and NestJS. `next` runs the handler, and may return its promise. */
export type Middleware = (request: IncomingMessage, response: ServerResponse, next: () => unknown) => unknown;

// These protocols report an error with status 200.
const hiddenOutcome = /^application\/(?:grpc|connect\+)/i;
// A chain may have the middleware twice.
const served = new WeakSet<IncomingMessage>();

/** `beginPart` returns this process's part of a caller's transaction, or throws if the client cannot take part. */
export function createMiddleware(beginPart: (caller: Caller) => Ambient): Middleware {
  return (request, response, next) => {
    if (request.headers[idHeader] === undefined || served.has(request)) return next();
    served.add(request);
    let caller: Caller | undefined, part: Ambient;
    try {
      caller = parseCaller(request.headers);
      part = beginPart(caller);
    } catch (error) {
      response.writeHead(caller ? 500 : 400, { "content-type": "text/plain; charset=utf-8" }).end(describe(error));
      return undefined;
    }
    runOutside(() => serve(part, request, response, next)).catch((error: unknown) => {
      warn("the response to a caller could not be sent", error);
      response.destroy();
    });
    return undefined;
  };
}

async function serve(part: Ambient, request: IncomingMessage, response: ServerResponse, next: () => unknown): Promise<void> {
  const { attempt } = part;
  const buffer = new BufferedResponse(response);
  const handler = { hasThrown: false };
  const runHandler = async () => {
    try {
      await next();
    } catch (error) {
      handler.hasThrown = true;
      warn("a handler failed within its caller's transaction", error);
      throw part.fail(new Error("the handler threw an error", { cause: error }));
    }
    await buffer.ended;
  };
  const { votes, failure } = await attempt.runPart(part, async () => {
    bindEvents(request);
    // The end of the response ends the work: a handler may wait until its response is sent, as `pipeline` does.
    await Promise.race([runHandler(), buffer.ended]);
    if (buffer.status >= 400) {
      throw attempt.statementError() ?? new Error(`the handler answered ${String(buffer.status)}`);
    }
    if (hiddenOutcome.test(String(response.getHeader("content-type")))) {
      throw new Error("gRPC and Connect streams cannot take part, because their HTTP status does not show errors");
    }
  });
  // An empty list of votes means success, so a failed part without branches sends an empty header.
  const header = failure && votes.length === 0 ? "" : encodeVotes(attempt.state.id, votes);
  if (!failure || (buffer.isEnded && buffer.status >= 400)) buffer.send(header);
  else buffer.replace(header, handler.hasThrown ? 500 : statusOf(failure), failure.message);
}

/** A request emits its events in the context of its socket. A handler that starts from "end" would miss the transaction. */
function bindEvents(request: IncomingMessage): void {
  const context = currentContext();
  const emit = request.emit.bind(request) as (...event: unknown[]) => boolean;
  request.emit = (...event: unknown[]) => runWith(context, () => emit(...event));
}

function statusOf({ cause }: Error): number {
  return cause instanceof RefusedError && cause.retryable ? 503 : 409;
}
