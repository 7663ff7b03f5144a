"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.watchExpress = watchExpress;
exports.patchLayers = patchLayers;
exports.runStep = runStep;
const context_js_1 = require("../context.js");
// The names in Express 5 and 4. The last parameters of each method are the request, the response and `next`.
const layerMethods = ["handleRequest", "handleError", "handle_request", "handle_error"];
const patched = new WeakSet();
const latestSteps = new WeakMap();
const errorListeners = new WeakMap();
// `next` treats every other truthy argument as an error.
const skipSignals = ["route", "router"];
/**
 * Patches Express as the request reaches it. Route handlers then run through `runHandler`. `next` keeps the context, and
 * passes its errors to `onError`.
 */
function watchExpress(request, runHandler, onError) {
    errorListeners.set(request, onError);
    watchProperty(request, "route", () => {
        for (const layer of layersOf(request.route))
            wrapHandler(layer, runHandler);
    });
    watchProperty(request, "params", () => patchLayers(request));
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
/** Makes all layers of the request's copy of Express keep the context. It does nothing for other frameworks. */
function patchLayers({ app }) {
    const [layer] = layersOf(app?._router ?? app?.router);
    const prototype = layer && Object.getPrototypeOf(layer);
    if (!prototype || patched.has(prototype))
        return;
    patched.add(prototype);
    for (const name of layerMethods) {
        const method = prototype[name];
        if (!method)
            continue;
        prototype[name] = function (...args) {
            const [request, next] = [args.at(-3), args.at(-1)];
            return runStep(request, findContext(request), () => {
                const { step } = (0, context_js_1.currentContext)();
                const boundNext = (...reason) => {
                    if (reason[0] && !skipSignals.includes(reason[0]))
                        errorListeners.get(request)?.(reason[0]);
                    return runStep(request, findContext(request, step), () => next(...reason));
                };
                return method.call(this, ...args.slice(0, -1), boundNext);
            });
        };
    }
}
/** Runs the next middleware or handler of a request, and saves its context for `findContext`. */
function runStep(request, context, run) {
    const latest = { ...context, step: { startedAt: performance.now() } };
    latestSteps.set(request, latest);
    return (0, context_js_1.runIn)(latest, run);
}
/**
 * Returns the context in which a request continues. A step may change the context, for example by beginning a transaction.
 * But it may also continue in the callback of a shared connection, with the context of the code that opened the connection.
 */
function findContext(request, callingStep) {
    const [current, latest] = [(0, context_js_1.currentContext)(), latestSteps.get(request)];
    if (!latest)
        return current;
    const isOwn = current.step ? [latest.step, callingStep].includes(current.step) : hasNewTransaction(current, latest);
    return isOwn ? current : latest;
}
/**
 * Reports whether a step has begun the request's transaction in a callback without context, such as a listener for "end".
 * A transaction that is older than the step, or serves another request's caller, belongs to other code.
 */
function hasNewTransaction({ scopes: [scope], request }, { ambient, step }) {
    return !ambient && !request && !!step && !!scope?.running && scope.startedAt >= step.startedAt;
}
