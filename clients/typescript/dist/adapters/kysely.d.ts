import type { Lease } from "./lease.js";
/** An instance of Kysely, whose controlled transactions have the type T. */
export interface KyselySource<T> {
    startTransaction(): {
        execute(): Promise<T>;
    };
}
interface Kysely extends KyselySource<ControlledTransaction> {
    readonly isTransaction: boolean;
    getExecutor(): {
        readonly adapter: object;
        provideConnection<T>(use: (connection: {
            executeQuery(query: object): Promise<T>;
        }) => Promise<T>): Promise<T>;
    };
}
interface ControlledTransaction extends Kysely {
    readonly isCommitted: boolean;
    readonly isRolledBack: boolean;
    commit(): {
        execute(): Promise<void>;
    };
    rollback(): {
        execute(): Promise<void>;
    };
}
export declare function isKysely(source: object): source is Kysely;
export declare function adaptKysely(db: Kysely): Promise<Lease>;
export {};
