import type { Admit, Lease } from "./lease.js";
import type { Routing } from "./route.js";
/** An instance of Kysely, whose controlled transactions have the type T. */
export interface KyselySource<T> {
    startTransaction(): {
        execute(): Promise<T>;
    };
}
interface Kysely extends KyselySource<ControlledTransaction> {
    readonly isTransaction: boolean;
    getExecutor(): Executor;
}
interface Connection {
    executeQuery(query: {
        sql: string;
        parameters: unknown[];
    }): Promise<unknown>;
    streamQuery(...args: unknown[]): unknown;
}
declare const derivations: readonly ["withConnectionProvider", "withPlugin", "withPlugins", "withPluginAtFront", "withoutPlugins"];
interface Executor extends Record<(typeof derivations)[number], (this: Executor, argument?: unknown) => Executor> {
    readonly adapter: object;
    provideConnection: (this: Executor, use: (connection: Connection) => Promise<unknown>) => Promise<unknown>;
    executeQuery(query: object): Promise<unknown>;
    stream(...args: unknown[]): unknown;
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
/** `withSchema` and `withPlugin` copy the executor, so the class is patched for all executors with the same adapter. */
export declare function routeKysely(db: Kysely): Routing;
export declare function adaptKysely(db: Kysely, admit: Admit): Promise<Lease>;
export {};
