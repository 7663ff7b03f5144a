"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.watchExpress = watchExpress;
const context_js_1 = require("../context.js");
// The names in Express 5 and 4. The last parameters of each method are the request, the response and `next`.
const layerMethods = ["handleRequest", "handleError", "handle_request", "handle_error"];
const patched = new WeakSet();
/** Patches Express as the request reaches it. Route handlers then run through `runHandler`, and `next` keeps the context. */
function watchExpress(request, runHandler) {
    watchProperty(request, "route", () => {
        for (const layer of layersOf(request.route))
            wrapHandler(layer, runHandler);
    });
    watchProperty(request, "params", () => {
        const [layer] = layersOf(request.app?._router ?? request.app?.router);
        if (layer)
            patchLayerClass(Object.getPrototypeOf(layer));
    });
}
/** Calls `onChange` now, and after each assignment. */
function watchProperty(request, name, onChange) {
    let value = request[name];
    const set = (next) => {
        value = next;
        onChange();
    };
    Object.defineProperty(request, name, { configurable: true, enumerable: true, get: () => value, set });
    onChange();
}
function layersOf(router) {
    return Array.isArray(router?.stack) ? router.stack : [];
}
function wrapHandler(layer, runHandler) {
    const { handle } = layer;
    if (patched.has(layer) || typeof handle !== "function" || handle.length > 3)
        return;
    patched.add(layer);
    layer.handle = (request, response, next) => runHandler(request, () => handle(request, response, next));
}
function patchLayerClass(prototype) {
    if (patched.has(prototype))
        return;
    patched.add(prototype);
    for (const name of layerMethods) {
        const method = prototype[name];
        if (!method)
            continue;
        prototype[name] = function (...args) {
            return method.call(this, ...args.slice(0, -1), bindNext(args.at(-3), args.at(-1)));
        };
    }
}
/**
 * Middleware may call `next` from the callback of a shared connection. That callback has no context, or the context of the
 * request that opened the connection.
 */
function bindNext(request, next) {
    const entered = (0, context_js_1.currentContext)();
    return (...args) => {
        const current = (0, context_js_1.currentContext)().request;
        return current === entered.request || current === request ? next(...args) : (0, context_js_1.runIn)(entered, () => next(...args));
    };
}
