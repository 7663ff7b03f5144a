import type { Client, PgClient } from "./pg.js";
/**
 * Calls `found` for each client that gets a probe. If the way to the client is synchronous, so is the first call. Two
 * probes at a time show a wrapper around a pool, which gives them to two clients. Returns no promise if the
 * connection is the client.
 */
export declare function locate(connection: PgClient, count: number, found: (client: Client) => void): Promise<void> | undefined;
/** Takes a probe from the end of a client's queue, if there is one. */
export declare function takeProbe(client: Client): void;
/** Has the clients of a class report probes, and reports whether the class is new. */
export declare function watchClass(prototype: unknown): boolean;
/** A program may have loaded several copies of a class of pg, and this package may be unable to import any of them. */
export declare function listLoadedPrototypes(...path: string[]): unknown[];
