import type { PgClient } from "../pg.js";
import type { Admit, Lease } from "./lease.js";
import type { Routing } from "./route.js";
/** A DataSource of TypeORM, whose entity managers have the type T. */
export interface TypeOrmSource<T> {
    createQueryRunner(): {
        manager: T;
    };
}
interface DataSource {
    readonly options: {
        readonly type: string;
        readonly isolationLevel?: string;
    };
    readonly manager: {
        transaction(...args: unknown[]): unknown;
    };
    readonly subscribers: object[];
    readonly driver: {
        readonly master?: object;
        obtainMasterConnection(): Promise<[object, unknown]>;
    };
    createQueryRunner(mode?: string): QueryRunner;
}
interface Manager {
    readonly queryRunner: QueryRunner;
}
interface QueryRunner {
    readonly manager: Manager;
    readonly broadcaster: {
        broadcast(event: string): Promise<void>;
    };
    isTransactionActive: boolean;
    transactionDepth: number;
    connect(): Promise<PgClient>;
    query(sql: string): Promise<unknown>;
    release(): Promise<void>;
}
export declare function isDataSource(source: object): source is DataSource;
/** Repositories, managers and query builders all get their runner from the source, also for a replica. */
export declare function routeTypeOrm(source: DataSource): Routing;
export declare function adaptTypeOrm(source: DataSource, transaction: object, admit: Admit): Promise<Lease>;
export {};
