import type { Block, Route, Router } from "../context.js";
/** How one pool or instance of a library is routed. */
export interface Routing {
    /** Identifies the pool. Objects that share a pool have the same key. */
    readonly key: object;
    /** Patches the library. It is called once for each key. */
    install(): void;
}
/** The open fixtures of tests. They are not in the context, which reaches neither a test's body nor its HTTP server. */
export declare const fixtures: Set<Router>;
/** Returns the route for work on a registered pool, or undefined outside a transaction. */
export declare function findRoute(key: object): Route | undefined;
/**
 * Makes a real client of a registered pool refuse the statements of a transaction that it has not joined. The program may
 * still end the client's own transaction.
 */
export declare function watchClient<C extends object>(key: object, client: C): C;
/** Returns a view of a library's object, whose calls belong to an inner transaction. */
export declare function bindToBlock<T extends object>(id: number, handle: T): T;
/** Wraps the callback of a library's own transaction, so `Gavel.transaction` can detect that outer transaction. */
export declare function markLocal<A extends unknown[], R>(callback: (...args: A) => R): (...args: A) => R;
/** Runs a function, and then commits the block or rolls it back. */
export declare function runBlock<T>(block: Block, work: () => T | Promise<T>): Promise<T>;
/** Turns the BEGIN, COMMIT and ROLLBACK of one borrowed connection into an inner block. */
export declare class BlockInterceptor {
    #private;
    private readonly route;
    /** The block's id for `runInBlock`. */
    id: number | undefined;
    constructor(route: Route);
    /** Returns undefined for a text that must be sent. The branch's guard stops any COMMIT that is not recognized here. */
    intercept(text: string): Promise<unknown> | undefined;
}
