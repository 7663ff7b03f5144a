import type { Attempt } from "./attempt.js";
import type { Block, Route, Router } from "./context.js";
import type { Registry } from "./registry.js";
import { Transaction } from "./transaction.js";
/**
 * The transaction that the context carries. Inner blocks join it, and a failed inner block fails the whole transaction.
 * Savepoints would be unsafe here: concurrent blocks share a connection, so one rollback could undo the work of another.
 */
export declare class Ambient implements Router {
    readonly attempt: Attempt;
    readonly registry: Registry | undefined;
    readonly isolation: string | undefined;
    readonly tx: Transaction;
    constructor(attempt: Attempt, registry: Registry | undefined, isolation: string | undefined, tx?: Transaction);
    static current(): Ambient | undefined;
    routeTo(key: object): Route | undefined;
    /** Runs the function of an inner `Gavel.transaction`. */
    runInner<T>(work: (tx: Transaction) => Promise<T>, isolation: string | undefined): Promise<T>;
    /** Makes the transaction roll back, and returns its error. */
    fail(cause: unknown): Error;
    protected refuseUnjoined(resource: string): Error;
    protected begin(isolation: string | undefined): Promise<Block>;
}
