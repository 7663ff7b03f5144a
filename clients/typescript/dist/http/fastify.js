"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.watchFastify = watchFastify;
// Fastify announces the start and the end of each route handler on diagnostics channels.
const node_diagnostics_channel_1 = require("node:diagnostics_channel");
const context_js_1 = require("../context.js");
const handlers_js_1 = require("./handlers.js");
const prefix = "tracing:fastify.request.handler:";
const onEnd = new WeakMap();
let isWatching = false;
/** Tracks the handlers of all Fastify servers in this process. */
function watchFastify() {
    if (isWatching)
        return;
    isWatching = true;
    const on = (event, listener) => (0, node_diagnostics_channel_1.subscribe)(prefix + event, (call) => void listener(call));
    (0, context_js_1.bindChannel)(prefix + "start", (call) => startHandler(call));
    on("error", (call) => handlers_js_1.Handlers.of(call.request.raw)?.listeners.onError(call.error));
    on("end", (call) => call.async || onEnd.get(call)?.());
    on("asyncEnd", (call) => onEnd.get(call)?.());
}
/**
 * Returns the handler's context. If the context was lost, a hook may have worked outside the transaction. The handler then
 * runs in the failed transaction, which rejects its work.
 */
function startHandler(call) {
    const [handlers, current] = [handlers_js_1.Handlers.of(call.request.raw), (0, context_js_1.currentContext)()];
    if (!handlers)
        return (0, handlers_js_1.hasForeignContext)(call.request.raw) ? undefined : current;
    if (current.request !== call.request.raw)
        handlers.listeners.onLostContext();
    const { context, end } = handlers.start();
    onEnd.set(call, end);
    // Fastify does not announce the end of a handler that takes over the raw response.
    const hijack = call.reply.hijack.bind(call.reply);
    call.reply.hijack = () => {
        end();
        return hijack();
    };
    return context;
}
