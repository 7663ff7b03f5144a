import type { PgClient } from "../pg.js";
import type { Admit, Lease } from "./lease.js";
import type { Routing } from "./route.js";
/** A database of Drizzle, whose transactions have the type T. */
export interface DrizzleSource<T> {
    readonly $with: unknown;
    transaction(run: (tx: T) => Promise<never>): unknown;
}
interface Drizzle {
    readonly session: Session;
}
interface Session {
    client: PgClient;
    logger?: object;
    transaction<T>(run: (tx: unknown) => T, config?: object): Promise<T>;
}
export declare function isDrizzle(source: object): source is Drizzle;
export declare function routeDrizzle(db: Drizzle): Routing;
export declare function adaptDrizzle(db: Drizzle, admit: Admit): Lease | Promise<Lease>;
export {};
