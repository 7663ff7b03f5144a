"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.createMiddleware = createMiddleware;
const context_js_1 = require("../context.js");
const errors_js_1 = require("../errors.js");
const express_js_1 = require("./express.js");
const fastify_js_1 = require("./fastify.js");
const handlers_js_1 = require("./handlers.js");
const headers_js_1 = require("./headers.js");
const response_js_1 = require("./response.js");
// These protocols report an error with status 200.
const hiddenOutcome = /^application\/(?:grpc|connect\+)/i;
const lostContext = "the request has continued outside the transaction's context, where work commits on its own; install gavel's " +
    "middleware after the middleware that loses the context, or bind callbacks with AsyncResource.bind";
/** `beginPart` returns this process's part of a caller's transaction, or throws if the client cannot take part. */
function createMiddleware(beginPart) {
    (0, fastify_js_1.watchFastify)();
    return (request, response, next) => {
        // A chain may have the middleware twice.
        const handlers = handlers_js_1.Handlers.of(request);
        if (handlers)
            return handlers.run(next);
        (0, express_js_1.patchLayers)(request);
        // Earlier middleware may have continued in the context of another request.
        if (request.headers[headers_js_1.idHeader] === undefined)
            return (0, handlers_js_1.hasForeignContext)(request) ? (0, context_js_1.runOutside)(next) : next();
        let caller, part;
        try {
            caller = (0, headers_js_1.parseCaller)(request.headers);
            part = beginPart(caller);
        }
        catch (error) {
            response.writeHead(caller ? 500 : 400, { "content-type": "text/plain; charset=utf-8" }).end((0, errors_js_1.describe)(error));
            return undefined;
        }
        (0, context_js_1.runOutside)(() => serve(part, request, response, next)).catch((error) => {
            (0, errors_js_1.warn)("the response to a caller could not be sent", error);
            response.destroy();
        });
        return undefined;
    };
}
async function serve(part, request, response, next) {
    const { attempt } = part;
    const buffer = new response_js_1.BufferedResponse(response);
    const handler = { hasThrown: false };
    const failHandler = (cause) => {
        handler.hasThrown = true;
        return part.fail(new Error("the handler threw an error", { cause }));
    };
    const onLostContext = () => {
        (0, errors_js_1.warn)("a request could not take part in its caller's transaction", lostContext);
        return part.fail(new Error(lostContext));
    };
    const runHandler = async (handlers) => {
        try {
            await handlers.run(next);
        }
        catch (error) {
            (0, errors_js_1.warn)("a handler failed within its caller's transaction", error);
            throw failHandler(error);
        }
        await buffer.ended;
    };
    const { votes, failure } = await attempt.runPart(part, async () => {
        // Until the head is written, a framework turns an error into a status.
        const onError = (error) => response.headersSent && failHandler(error);
        const handlers = new handlers_js_1.Handlers(request, response, { onLostContext, onError });
        await Promise.race([runHandler(handlers), buffer.ended]);
        if (buffer.status < 400)
            await attempt.state.race(handlers.waitForEnd());
        if (buffer.status >= 400) {
            throw attempt.statementError() ?? new Error(`the handler answered ${String(buffer.status)}`);
        }
        if (buffer.headContext?.request !== request)
            throw onLostContext();
        if (hiddenOutcome.test(String(response.getHeader("content-type")))) {
            throw new Error("gRPC and Connect streams cannot take part, because their HTTP status does not show errors");
        }
    });
    // An empty list of votes means success, so a failed part without branches sends an empty header.
    const header = failure && votes.length === 0 ? "" : (0, headers_js_1.encodeVotes)(attempt.state.id, votes);
    if (!failure || (buffer.isEnded && buffer.status >= 400))
        buffer.send(header);
    else
        buffer.replace(header, handler.hasThrown ? 500 : statusOf(failure), failure.message);
}
function statusOf({ cause }) {
    return cause instanceof errors_js_1.RefusedError && cause.retryable ? 503 : 409;
}
