"use strict";
var __importDefault = (this && this.__importDefault) || function (mod) {
    return (mod && mod.__esModule) ? mod : { "default": mod };
};
Object.defineProperty(exports, "__esModule", { value: true });
exports.cancel = cancel;
const node_events_1 = require("node:events");
const node_net_1 = __importDefault(require("node:net"));
const node_tls_1 = __importDefault(require("node:tls"));
// The codes of PostgreSQL's CancelRequest and SSLRequest.
const cancelRequest = 80877102;
const sslRequest = 80877103;
/**
 * Asks the server to cancel the statement of a client, on a second connection. It returns when the server has closed
 * that connection, after which the request cannot hit a later statement.
 */
async function cancel(client, signal) {
    const { processID, secretKey, connection } = client;
    if (processID === null || secretKey === null)
        throw new Error("the server has sent no key for cancel requests");
    const plain = node_net_1.default.connect(addressOf(client)).on("error", () => undefined);
    let socket = plain;
    try {
        await (0, node_events_1.once)(plain, "connect", { signal });
        // The key must not travel in clear text if the session does not.
        if (connection.ssl)
            socket = await secure(plain, client, signal);
        socket.resume().write(packet(cancelRequest, processID, secretKey));
        await (0, node_events_1.once)(socket, "close", { signal });
    }
    finally {
        socket.destroy();
        plain.destroy();
    }
}
/** Returns the peer of the session. Its host name may stand for several servers. */
function addressOf({ host, port, connection }) {
    const { remoteAddress, remotePort } = connection.stream;
    if (remoteAddress && remotePort)
        return { host: remoteAddress, port: remotePort };
    if (host.startsWith("/"))
        return { path: `${host}/.s.PGSQL.${String(port)}` };
    throw new Error("the client's stream has no address");
}
async function secure(plain, { host, connection }, signal) {
    const direct = connection.sslNegotiation === "direct";
    if (!direct) {
        plain.write(packet(sslRequest));
        const [answer] = (await (0, node_events_1.once)(plain, "data", { signal }));
        if (answer.toString() !== "S")
            throw new Error("the server refused TLS");
    }
    const options = typeof connection.ssl === "object" ? connection.ssl : {};
    const socket = node_tls_1.default.connect({
        host, ...options, socket: plain,
        key: options.key, // pg hides it from a spread.
        ...(node_net_1.default.isIP(host) ? {} : { servername: host }),
        ...(direct ? { ALPNProtocols: ["postgresql"] } : {}),
    });
    await (0, node_events_1.once)(socket.on("error", () => undefined), "secureConnect", { signal });
    return socket;
}
function packet(...words) {
    const buffer = Buffer.alloc(4 + 4 * words.length);
    [buffer.length, ...words].forEach((word, i) => buffer.writeInt32BE(word, 4 * i));
    return buffer;
}
