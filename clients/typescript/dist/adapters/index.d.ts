import type { Lease } from "./lease.js";
/**
 * Takes a connection from what the program has passed to `join`. Throws a TypeError at once for what cannot join. This
 * only chooses the adapter: the branch proves that the connection is one client of pg.
 */
export declare function adapt(source: unknown): Lease | Promise<Lease>;
