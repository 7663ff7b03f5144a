import type { PgClient } from "../pg.js";
import type { Admit, Lease } from "./lease.js";
import type { Routing } from "./route.js";
/** An instance of Sequelize, whose transactions have the type T. */
export interface SequelizeSource<T> {
    getDialect(): string;
    transaction(options?: never): Promise<T>;
}
interface Sequelize {
    readonly Sequelize: {
        readonly Transaction: new (sequelize: Sequelize, options: object) => SequelizeTransaction;
        /** The namespace of `useCLS`. */
        readonly _cls?: {
            get(key: string): unknown;
            set(key: string, value: unknown): void;
        };
        _clsRun(run: () => unknown): unknown;
    };
    readonly dialect: {
        readonly Query: new (connection: object, sequelize: Sequelize, options: object) => {
            formatError(error: Error): Error;
        };
    };
    readonly connectionManager: {
        /** Unlike the options of the instance, it has the defaults. */
        readonly config?: {
            readonly pool?: {
                readonly max?: number;
            };
        };
        getConnection(options: {
            type: "write";
        }): Promise<PgClient>;
        releaseConnection(connection: PgClient): void;
    };
    getDialect(): string;
    query(sql: unknown, options?: Options): Promise<unknown>;
    transaction(options?: Options | Callback, run?: Callback): Promise<unknown>;
}
interface Options {
    readonly transaction?: unknown;
    readonly isolationLevel?: string;
}
type Callback = (transaction: SequelizeTransaction) => unknown;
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
export declare function routeSequelize(sequelize: Sequelize): Routing;
export declare function adaptSequelize(sequelize: Sequelize, admit: Admit): Promise<Lease>;
export {};
