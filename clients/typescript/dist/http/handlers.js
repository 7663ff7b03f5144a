"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Handlers = void 0;
const context_js_1 = require("../context.js");
const express_js_1 = require("./express.js");
const byRequest = new WeakMap();
/** Runs the handlers of one request in its transaction, and tracks their ends. Create it in the transaction's context. */
class Handlers {
    #context;
    #listeners;
    #ends = [];
    #releases = [];
    static of(request) {
        return byRequest.get(request);
    }
    /**
     * Fastify lets a library choose the context of a handler, but not the context of a hook. If the context is lost, a hook may
     * have worked outside the transaction. The handler then runs in the failed transaction, which rejects its work.
     */
    static watchFastify() {
        (0, context_js_1.bindChannel)("tracing:fastify.request.handler:start", (event) => {
            const { raw } = event.request;
            const [handlers, context] = [byRequest.get(raw), (0, context_js_1.currentContext)()];
            if (!handlers)
                return context.request ? undefined : context;
            if (context.request === raw)
                return context;
            handlers.#listeners.onLostContext();
            return handlers.#context;
        });
    }
    constructor(request, response, listeners) {
        this.#context = { ...(0, context_js_1.currentContext)(), request };
        this.#listeners = listeners;
        byRequest.set(request, this);
        // A request emits its events in the context of its socket. A handler that starts from "end" would miss the transaction.
        const emit = request.emit.bind(request);
        request.emit = (...event) => this.#enter(() => emit(...event));
        // A handler may wait until its response is sent, as `pipeline` does. The response must not wait for that handler.
        response.on("newListener", (event) => {
            if (event === "finish" || event === "close")
                for (const release of this.#releases.splice(0))
                    release();
        });
        (0, express_js_1.watchExpress)(request, runHandler);
    }
    /** Calls a handler, and passes on its result or error. */
    run(handler) {
        let release = () => undefined;
        this.#ends.push(new Promise((resolve) => this.#releases.push((release = resolve))));
        const rethrow = (error) => {
            this.#listeners.onError(error);
            throw error;
        };
        let result;
        try {
            result = this.#enter(handler);
            return result instanceof Promise ? result.catch(rethrow).finally(release) : result;
        }
        catch (error) {
            return rethrow(error);
        }
        finally {
            if (!(result instanceof Promise))
                release();
        }
    }
    /** Waits until each handler has returned, or may be waiting for the delivery of the response. */
    async waitForEnd() {
        for (const end of this.#ends)
            await end;
    }
    /** Restores the context if other middleware has lost it. */
    #enter(run) {
        return (0, context_js_1.currentContext)().request === this.#context.request ? run() : (0, context_js_1.runIn)(this.#context, run);
    }
}
exports.Handlers = Handlers;
function runHandler(request, handler) {
    const handlers = byRequest.get(request);
    return handlers ? handlers.run(handler) : handler();
}
