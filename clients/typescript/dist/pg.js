"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.queueOf = queueOf;
exports.textOf = textOf;
exports.canPipeline = canPipeline;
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
