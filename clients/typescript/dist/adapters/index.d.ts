import type { Admit, Lease } from "./lease.js";
import type { Routing } from "./route.js";
/**
 * Takes a connection from what the program has passed to `join`. Throws a TypeError at once for what cannot join. This
 * only chooses the adapter: the branch proves that the connection is one client of pg.
 */
export declare function adapt(source: unknown, transaction: object, admit: Admit): Lease | Promise<Lease>;
/** Returns the routing for what the program has passed to `register`. */
export declare function routingOf(source: object): Routing;
