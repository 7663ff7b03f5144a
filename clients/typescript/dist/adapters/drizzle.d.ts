import type { PgClient } from "../pg.js";
import type { Lease } from "./lease.js";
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
    transaction<T>(run: (tx: unknown) => T): Promise<T>;
}
export declare function isDrizzle(source: object): source is Drizzle;
export declare function adaptDrizzle(db: Drizzle): Lease | Promise<Lease>;
export {};
