// A coordinator that gives prepared answers, and remembers what it was asked.
import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";

export const id = "951f3215-e3de-80c0-8000-0012cce7b3a4";

const error = (status, code, reason, about = {}) => {
  const debug = { reason, domain: "gavel.v1", metadata: { transaction_id: id, ...about } };
  return [status, { code, message: reason, details: [{ type: "google.rpc.ErrorInfo", debug }] }];
};

export const outcome = (word) => [200, { transaction: { transactionId: id, outcome: `OUTCOME_${word}` } }];
export const committed = outcome("COMMITTED");
// The connection ends without an answer.
export const lost = [0, {}];
export const standby = error(503, "unavailable", "STANDBY");
export const forbidden = error(403, "permission_denied", "PERMISSION_DENIED");
export const notFound = error(404, "not_found", "TRANSACTION_NOT_FOUND");
export const aborted = error(409, "aborted", "PARTICIPANT_VOTED_NO", { retryable: "true", sqlstate: "40001" });
export const heuristic = error(500, "data_loss", "HEURISTIC_OUTCOME", { outcome: "HEURISTIC_MIXED" });
export const granted = [200, { lock: { token: String(2n ** 60n + 1n), left: "600s" } }];
export const lockLost = error(400, "failed_precondition", "LOCK_LOST");
export const begun = (more = {}) => [200, {
  transactionId: id,
  branches: ["bank_a", "bank_b"].map((resource, i) => ({ branch: i + 1, resource, preparedName: `g.${i + 1}` })),
  ...more,
}];

// coordinator serves the answers one after the other, and the last one again, until the test ends.
export async function coordinator(t, ...answers) {
  const calls = [];
  const tokens = [];
  const server = createServer(async (request, response) => {
    const body = await json(request);
    calls.push([request.url?.split("/").at(-1), body]);
    tokens.push(request.headers.authorization);
    const [status, answer] = answers.length > 1 ? answers.shift() : answers[0];
    if (status === 0) request.socket.destroy();
    else response.writeHead(status).end(JSON.stringify(answer));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  const close = () => {
    server.closeAllConnections();
    server.close();
  };
  t.after(close);
  return { url: `http://127.0.0.1:${port}`, calls, tokens, methods: () => calls.map(([method]) => method), close };
}
