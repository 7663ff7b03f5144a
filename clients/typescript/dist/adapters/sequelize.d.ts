import type { PgClient } from "../pg.js";
import type { Lease } from "./lease.js";
/** An instance of Sequelize, whose transactions have the type T. */
export interface SequelizeSource<T> {
    getDialect(): string;
    transaction(options?: never): Promise<T>;
}
interface Sequelize {
    readonly Sequelize: {
        readonly Transaction: new (sequelize: Sequelize, options: object) => SequelizeTransaction;
    };
    readonly connectionManager: {
        getConnection(options: {
            type: "write";
        }): Promise<PgClient>;
        releaseConnection(connection: PgClient): void;
    };
    getDialect(): string;
}
interface SequelizeTransaction {
    readonly options: {
        readonly isolationLevel?: string | null;
    };
    readonly _afterCommitHooks: ((transaction: SequelizeTransaction) => unknown)[];
    connection?: PgClient;
    finished?: string;
    commit(): Promise<void>;
    rollback(): Promise<void>;
}
export declare function isSequelize(source: object): source is Sequelize;
export declare function adaptSequelize(sequelize: Sequelize): Promise<Lease>;
export {};
