"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Handlers = void 0;
const context_js_1 = require("../context.js");
const byRequest = new WeakMap();
const wrappedLayers = new WeakSet();
/** Runs the handlers of one request in its transaction, and tracks their ends. Create it in the transaction's context. */
class Handlers {
    #context;
    #onError;
    #ends = [];
    #releases = [];
    static of(request) {
        return byRequest.get(request);
    }
    constructor(request, response, onError) {
        this.#context = { ...(0, context_js_1.currentContext)(), request };
        this.#onError = onError;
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
        watchRoutes(request);
    }
    /** Calls a handler, and passes on its result or error. */
    run(handler) {
        let release = () => undefined;
        this.#ends.push(new Promise((resolve) => this.#releases.push((release = resolve))));
        const rethrow = (error) => {
            this.#onError(error);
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
        return (0, context_js_1.currentContext)().request === this.#context.request ? run() : (0, context_js_1.runOutside)(() => (0, context_js_1.runWith)(this.#context, run));
    }
}
exports.Handlers = Handlers;
/** Express has no hook around a route's handlers, but it sets `request.route` before it calls them. */
function watchRoutes(request) {
    let { route } = request;
    const set = (next) => {
        route = next;
        if (Array.isArray(route?.stack))
            for (const layer of route.stack)
                wrapLayer(layer);
    };
    set(route);
    Object.defineProperty(request, "route", { configurable: true, enumerable: true, get: () => route, set });
}
function wrapLayer(layer) {
    const { handle } = layer;
    if (wrappedLayers.has(layer) || typeof handle !== "function" || handle.length > 3)
        return;
    wrappedLayers.add(layer);
    layer.handle = (request, response, next) => {
        const handlers = Handlers.of(request);
        return handlers ? handlers.run(() => handle(request, response, next)) : handle(request, response, next);
    };
}
