import type { PgClient, PgPool } from "../pg.js";
import type { Lease } from "./lease.js";
/** Uses a client that the program has connected. */
export declare function lendClient(client: PgClient): Lease;
/** Takes a client out of a pool until the end of the transaction. */
export declare function checkOut(pool: PgPool): Promise<Lease>;
export declare function isPool(source: object): source is PgPool;
