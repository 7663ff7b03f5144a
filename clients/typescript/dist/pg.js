"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.queueOf = queueOf;
exports.textOf = textOf;
exports.canPipeline = canPipeline;
exports.encodePipeline = encodePipeline;
exports.isClient = isClient;
exports.answerLocally = answerLocally;
function queueOf(client) {
    return client._queryQueue ?? client.queryQueue;
}
function textOf({ text, name = "", cursor }, client) {
    const found = text ?? cursor?.text ?? client?.connection.parsedStatements?.[name];
    return typeof found === "string" ? found : undefined;
}
/** Reports whether a query is one run of extended-protocol messages, which the server skips after an earlier error. */
function canPipeline(query) {
    return query.requiresPreparation?.() === true && !query.rows;
}
// Bind and Execute for the unnamed statement and portal, without parameters or a row limit.
const bindAndExecute = Buffer.from("B\0\0\0\x0c\0\0\0\0\0\0\0\0E\0\0\0\x09\0\0\0\0\0", "latin1");
/** Returns Parse, Bind and Execute for each statement, without a Sync. */
function encodePipeline(statements) {
    // Parse has its type, its length, an empty name, the text with a zero byte, and a count of zero parameters.
    const size = statements.reduce((sum, text) => sum + 9 + Buffer.byteLength(text) + bindAndExecute.length, 0);
    const buffer = Buffer.allocUnsafe(size).fill(0);
    let at = 0;
    for (const text of statements) {
        const length = 8 + buffer.write(text, at + 6);
        buffer[at] = "P".charCodeAt(0);
        buffer.writeInt32BE(length, at + 1);
        buffer.set(bindAndExecute, at + 1 + length);
        at += 1 + length + bindAndExecute.length;
    }
    return buffer;
}
/** Reports whether an object has the parts of pg's Client that the guard needs. */
function isClient(value) {
    const client = value;
    return (typeof client._pulseQueryQueue === "function" && typeof client._queryable === "boolean" &&
        Object.hasOwn(client, "connection") && typeof client.connection?.stream.destroy === "function" &&
        Array.isArray(queueOf(value)));
}
/** Completes a query with an empty result, and sends nothing. Statements that are already on their way arrive first. */
function answerLocally(query, { connection }) {
    setImmediate(() => {
        query.handleReadyForQuery(connection);
    });
}
