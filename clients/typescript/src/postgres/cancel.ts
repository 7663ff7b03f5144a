import { once } from "node:events";
import net from "node:net";
import tls from "node:tls";

import type { Client } from "./pg.js";

// The codes of PostgreSQL's CancelRequest and SSLRequest.
const cancelRequest = 80877102;
const sslRequest = 80877103;

/**
 * Asks the server to cancel the statement of a client, on a second connection. It returns when the server has closed
 * that connection, after which the request cannot hit a later statement.
 */
export async function cancelStatement(client: Client, signal: AbortSignal): Promise<void> {
  const { processID, secretKey, connection } = client;
  if (processID === null || secretKey === null) throw new Error("the server has sent no key for cancel requests");
  const plain = net.connect(findPeerAddress(client)).on("error", () => undefined);
  let socket = plain;
  try {
    await once(plain, "connect", { signal });
    // The key must not travel in clear text if the session does not.
    if (connection.ssl) socket = await startTLS(plain, client, signal);
    socket.resume().write(encodePacket(cancelRequest, processID, secretKey));
    await once(socket, "close", { signal });
  } finally {
    socket.destroy();
    plain.destroy();
  }
}

/** Returns the peer of the session. Its host name may stand for several servers. */
function findPeerAddress({ host, port, connection }: Client): net.NetConnectOpts {
  const { remoteAddress, remotePort } = connection.stream;
  if (remoteAddress && remotePort) return { host: remoteAddress, port: remotePort };
  if (host.startsWith("/")) return { path: `${host}/.s.PGSQL.${String(port)}` };
  throw new Error("the client's stream has no address");
}

async function startTLS(plain: net.Socket, { host, connection }: Client, signal: AbortSignal): Promise<tls.TLSSocket> {
  const direct = connection.sslNegotiation === "direct";
  if (!direct) {
    plain.write(encodePacket(sslRequest));
    const [answer] = (await once(plain, "data", { signal })) as [Buffer];
    if (answer.toString() !== "S") throw new Error("the server refused TLS");
  }
  const options = typeof connection.ssl === "object" ? connection.ssl : {};
  const socket = tls.connect({
    host, ...options, socket: plain,
    key: options.key, // pg hides it from a spread.
    ...(net.isIP(host) ? {} : { servername: host }),
    ...(direct ? { ALPNProtocols: ["postgresql"] } : {}),
  });
  await once(socket.on("error", () => undefined), "secureConnect", { signal });
  return socket;
}

function encodePacket(...words: number[]): Buffer {
  const buffer = Buffer.alloc(4 + 4 * words.length);
  [buffer.length, ...words].forEach((word, i) => buffer.writeInt32BE(word, 4 * i));
  return buffer;
}
