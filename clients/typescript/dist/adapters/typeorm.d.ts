import type { PgClient } from "../pg.js";
import type { Lease } from "./lease.js";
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
    createQueryRunner(): QueryRunner;
}
interface QueryRunner {
    readonly manager: unknown;
    readonly broadcaster: {
        broadcast(event: string): Promise<void>;
    };
    isTransactionActive: boolean;
    transactionDepth: number;
    connect(): Promise<PgClient>;
    release(): Promise<void>;
}
export declare function isDataSource(source: object): source is DataSource;
export declare function adaptTypeOrm(source: DataSource): Promise<Lease>;
export {};
