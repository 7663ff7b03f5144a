import type { PgClient } from "../pg.js";
import type { Lease } from "./lease.js";
/** An instance of Knex, whose transactions have the type T. */
export interface KnexSource<T> {
    transactionProvider(): () => Promise<T>;
}
interface Knex {
    readonly isTransaction?: boolean;
    readonly client: {
        readonly driverName?: string;
        acquireConnection(): Promise<PgClient>;
        releaseConnection(connection: PgClient): Promise<void>;
    };
    transaction(config: {
        connection: object;
    }): Promise<KnexTransaction>;
}
interface KnexTransaction {
    isCompleted(): boolean;
    commit(): Promise<unknown>;
    rollback(error: unknown): Promise<unknown>;
}
export declare function isKnex(source: object): source is Knex;
export declare function adaptKnex(knex: Knex): Promise<Lease>;
export {};
