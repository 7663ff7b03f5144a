import type { Client, Query } from "./pg.js";
import { PlanCache } from "./plans.js";
import type { Statement } from "./statements.js";
/** How long a server may take for a cancel request or a ROLLBACK, in milliseconds. */
export declare const cleanupTimeout = 5000;
/** What the server has answered to one query, which may have several statements. */
export interface Report {
    /** The command tag of each statement that has completed. */
    readonly tags: string[];
    /** Warnings, by the index of their statement. */
    readonly warnings: Map<number, string>;
    /** The warning that a commit has stopped waiting for its synchronous standby. */
    standbyWarning?: string;
    /** The rows of all statements as text. Only `run` gathers them. */
    readonly rows: (string | null)[][];
    /** How many statements of the query's prefix have not completed. */
    prefixLeft: number;
    error?: Error;
}
/** One client of pg, as the server sees it: one query at a time, its answers, and the end of the connection. */
export declare class Session {
    #private;
    /** The transaction status: I for none, T for open, E for failed. It may be unknown before the first query. */
    status: string | undefined;
    /** Whether SQL in this database can write elsewhere, once a branch has checked that. */
    callsOut: boolean | undefined;
    readonly plans: PlanCache;
    /** `onLoss` reports whether a transaction has taken note of the error. */
    constructor(client: Client, onLoss: (error: Error) => boolean);
    /** Why the connection is unusable, if it is. */
    get lost(): Error | undefined;
    /** Removes the queries from the client's queue that the program has added since the last call, and returns them. */
    takeArrivals(): Query[];
    /** Leaves a query to pg. It runs after the next `pulse`. */
    pass(query: Query): void;
    pulse(): void;
    /** Waits until the server has answered all queries, or the connection is lost. */
    idle(): Promise<void>;
    /**
     * Sends a query on the idle session, and waits for its last answer. If the query `canPipeline`, it may have a prefix:
     * statements that run first in the same round trip. After an error in the prefix, the server skips the query.
     */
    send(query: Query, prefix?: Statement[], rows?: Report["rows"]): Promise<Report>;
    /** Sends statements in one round trip. The program's type parsers and query timeout do not apply to them. */
    run(...statements: Statement[]): Promise<Report>;
    /** Ends the running statement, or else the connection. A request that arrives before its statement has no effect. */
    interrupt(): Promise<void>;
    /** Closes the connection, so the server rolls back. Pools notice that before they lend it again. */
    close(why: string, cause: unknown): Promise<void>;
    get isIdle(): boolean;
}
