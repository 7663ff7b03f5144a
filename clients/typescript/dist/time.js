"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.formatDuration = formatDuration;
exports.parseDuration = parseDuration;
exports.jitter = jitter;
exports.pause = pause;
exports.endsWithin = endsWithin;
exports.handled = handled;
const promises_1 = require("node:timers/promises");
/** Returns a duration in milliseconds as the API writes it. */
function formatDuration(milliseconds) {
    return `${(milliseconds / 1000).toFixed(3)}s`;
}
/** Returns the milliseconds of a duration of the API. */
function parseDuration(text) {
    return text === undefined ? undefined : parseFloat(text) * 1000;
}
/** Waits for between half and all of a time. The jitter avoids repeated collisions. */
function jitter(milliseconds) {
    return (0, promises_1.setTimeout)(milliseconds * (0.5 + Math.random() / 2));
}
/** Waits without keeping the process alive, and reports whether the signal is still not aborted. */
function pause(milliseconds, signal) {
    return (0, promises_1.setTimeout)(milliseconds, true, { signal, ref: false }).catch(() => false);
}
/** Reports whether a promise is fulfilled within a time. Throws its error if it is rejected in that time. */
async function endsWithin(milliseconds, promise) {
    let timer;
    const late = new Promise((resolve) => (timer = setTimeout(resolve, milliseconds, false).unref()));
    try {
        return await Promise.race([promise.then(() => true), late]);
    }
    finally {
        clearTimeout(timer);
    }
}
/** Marks a promise as handled, because its error is also reported in another way. */
function handled(promise) {
    promise.catch(() => undefined);
    return promise;
}
