"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.encodeMessage = encodeMessage;
/** Returns the parameters of `PUBLISH`. Throws a TypeError for a message that cannot be sent. */
function encodeMessage({ topic, key = "", payload = "", headers = {} }) {
    if (typeof topic !== "string" || !/^[A-Za-z0-9._-]{1,249}$/.test(topic)) {
        throw new TypeError("a topic must have 1 to 249 characters of [A-Za-z0-9._-]");
    }
    if (key.includes("\0"))
        throw new TypeError("a key must not contain a zero byte");
    for (const [name, value] of Object.entries(headers))
        checkHeader(name, value);
    const json = JSON.stringify(headers);
    checkSize("a key", key, 1024);
    checkSize("a payload", payload, 1_000_000);
    checkSize("the headers", json, 16 << 10);
    return [topic, key, Buffer.from(payload), json];
}
function checkSize(what, content, limit) {
    const size = Buffer.byteLength(content);
    if (size > limit)
        throw new TypeError(`${what} must have at most ${String(limit)} bytes (got ${String(size)})`);
}
/** Refuses what would end a header early, or change how a broker treats the message. */
function checkHeader(name, value) {
    if (!/^[A-Za-z0-9_-]{1,100}$/.test(name)) {
        throw new TypeError("the name of a header must have 1 to 100 characters of [A-Za-z0-9_-]");
    }
    if (/^(nats-|gavel_|_watermill)/i.test(name))
        throw new TypeError(`header ${name} is reserved`);
    if (typeof value !== "string" || /[^ -~\u0080-\uffff]/.test(value)) {
        throw new TypeError(`header ${name} must be text without control characters`);
    }
}
