import type { Client } from "./pg.js";
/**
 * Asks the server to cancel the statement of a client, on a second connection. It returns when the server has closed
 * that connection, after which the request cannot hit a later statement.
 */
export declare function cancel(client: Client, signal: AbortSignal): Promise<void>;
