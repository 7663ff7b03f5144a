export function queueOf(client) {
    return client._queryQueue ?? client.queryQueue;
}
export function textOf({ text, name = "", cursor }, client) {
    const found = text ?? cursor?.text ?? client?.connection.parsedStatements?.[name];
    return typeof found === "string" ? found : undefined;
}
/** Reports whether an object has the parts of pg's Client that the guard needs. */
export function isClient(value) {
    const client = value;
    return (typeof client._pulseQueryQueue === "function" && typeof client._queryable === "boolean" &&
        Object.hasOwn(client, "connection") && typeof client.connection?.stream.destroy === "function" &&
        Array.isArray(queueOf(value)));
}
/** Completes a query with an empty result, and sends nothing. Statements that are already on their way arrive first. */
export function answerLocally(query, { connection }) {
    setImmediate(() => {
        query.handleReadyForQuery(connection);
    });
}
