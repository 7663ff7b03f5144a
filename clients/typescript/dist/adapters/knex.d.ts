import type { PgClient } from "../pg.js";
import type { Admit, Lease } from "./lease.js";
import type { Routing } from "./route.js";
/** An instance of Knex, whose transactions have the type T. */
export interface KnexSource<T> {
    transactionProvider(): () => Promise<T>;
}
interface Knex {
    readonly isTransaction?: boolean;
    readonly client: {
        readonly driverName?: string;
        readonly pool?: {
            readonly max?: number;
        };
        transaction: (this: Knex["client"], run: () => unknown, ...rest: unknown[]) => unknown;
        acquireConnection: (this: Knex["client"]) => Promise<PgClient>;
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
/** `withUserParams` copies the client, so the class is patched for all clients with the same pool. */
export declare function routeKnex(knex: Knex): Routing;
export declare function adaptKnex(knex: Knex, admit: Admit): Promise<Lease>;
export {};
