import type { LockLease } from "./lock.js";
import type { Query } from "./pg.js";
/** A branch, as its guard sees it. */
export interface Owner {
    readonly guard: object | undefined;
    /** Runs a query of the program in its turn, or refuses it. */
    accept(query: Query): void;
    /** Reports whether a context is that of the library which ends its record of this finished branch. */
    isEnding(context: Context): boolean;
    lose(error: Error): void;
}
/** The function of one transaction, with all that it has started. */
export interface Scope {
    running: boolean;
    /** The guards of the clients that the program holds itself. Only the context tells whose statements they get. */
    readonly lent: Map<object, Owner>;
}
/** On whose behalf the current code runs. */
export interface Context {
    /** The transactions around the code, the innermost first. */
    readonly scopes: readonly Scope[];
    readonly locks: readonly LockLease[];
    /** Set during a call of a handle. */
    readonly sender?: Owner | undefined;
    /** Set while a library ends its own record of a transaction. It is the lease of that branch. */
    readonly ending?: object;
}
export declare function currentContext(): Context;
/** Runs a function in the current context, with some parts replaced. */
export declare function runWith<T>(changes: Partial<Context>, run: () => T): T;
/** Runs a function outside all transactions and locks. */
export declare function runOutside<T>(run: () => T): T;
