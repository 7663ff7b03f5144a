"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Handlers = void 0;
exports.hasForeignContext = hasForeignContext;
const node_http_1 = require("node:http");
const node_http2_1 = require("node:http2");
const context_js_1 = require("../context.js");
const express_js_1 = require("./express.js");
const byRequest = new WeakMap();
/** Runs the handlers of one request in its transaction, and tracks their ends. Create it in the transaction's context. */
class Handlers {
    listeners;
    #context;
    #request;
    #ends = [];
    #releases = [];
    static of(request) {
        return byRequest.get(request);
    }
    constructor(request, response, listeners) {
        this.listeners = listeners;
        this.#context = { ...(0, context_js_1.currentContext)(), request };
        this.#request = request;
        byRequest.set(request, this);
        // A request emits its events in the context of its socket. A handler that starts from "end" would miss the transaction.
        const emit = request.emit.bind(request);
        request.emit = (...event) => (0, context_js_1.runIn)(this.#findContext(), () => emit(...event));
        // A handler may wait until its response is sent, as `pipeline` does. The response must not wait for that handler.
        response.on("newListener", (event) => {
            if (event !== "finish" && event !== "close")
                return;
            for (const end of this.#findContext().handlerEnds ?? this.#releases)
                end();
        });
        (0, express_js_1.watchExpress)(request, runHandler, (error) => listeners.onError(error));
    }
    /** Counts a handler as running until `end` is called, and returns its context. */
    start() {
        let end = () => undefined;
        this.#ends.push(new Promise((resolve) => this.#releases.push((end = resolve))));
        const outer = this.#findContext();
        return { context: { ...outer, handlerEnds: [end, ...(outer.handlerEnds ?? [])] }, end };
    }
    /** Calls a handler, and passes on its result or error. */
    run(handler) {
        const { context, end } = this.start();
        const rethrow = (error) => {
            this.listeners.onError(error);
            throw error;
        };
        let result;
        try {
            result = (0, express_js_1.runStep)(this.#request, context, handler);
            return result instanceof Promise ? result.catch(rethrow).finally(end) : result;
        }
        catch (error) {
            return rethrow(error);
        }
        finally {
            if (!(result instanceof Promise))
                end();
        }
    }
    /** Waits until each handler has returned, or may be waiting for the delivery of the response. */
    async waitForEnd() {
        for (const end of this.#ends)
            await end;
    }
    /** Returns the current context, or the request's first context if other middleware has lost it. */
    #findContext() {
        return (0, context_js_1.currentContext)().request === this.#request ? (0, context_js_1.currentContext)() : this.#context;
    }
}
exports.Handlers = Handlers;
/**
 * Reports whether a request without a transaction continues in the context of another request by accident. An injected
 * request, as of Fastify's `inject`, is a call within the process, so it belongs to the transaction around it.
 */
function hasForeignContext(request) {
    return !!(0, context_js_1.currentContext)().request && (request instanceof node_http_1.IncomingMessage || request instanceof node_http2_1.Http2ServerRequest);
}
function runHandler(request, handler) {
    const handlers = byRequest.get(request);
    return handlers ? handlers.run(handler) : handler();
}
