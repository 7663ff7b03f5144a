import type { Route } from "../context.js";
import type { PgClient, PgPool } from "../pg.js";
import type { Admit, Lease } from "./lease.js";
import type { Routing } from "./route.js";
/** Uses a client that the program has connected. */
export declare function lendClient(client: PgClient): Lease;
/** Takes a client out of a pool until the end of the transaction. */
export declare function checkOut(pool: PgPool, admit: Admit): Promise<Lease>;
/** Returns the maximum number of clients in a pool of pg. A wrapper may hide it. */
export declare function sizeOf(pool: object): number | undefined;
export declare function isPool(source: object): source is PgPool;
/** `pool.query` calls `connect` too. */
export declare function routePool(pool: PgPool): Routing;
/** Returns the branch's client in place of a client from the pool. */
export declare function borrowClient(route: Route): Promise<PgClient>;
