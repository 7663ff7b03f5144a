/**
 * Detects a rollback to a savepoint that has undone concurrent work. Inner transactions share their branch's connection, so a
 * savepoint of one also covers the statements of the others.
 */
export declare class SavepointTracker {
    #private;
    /** Records the command tags of a query, in that query's context. Throws if the query has undone concurrent work. */
    record(tags: string[]): void;
}
/** Reports whether a command tag shows a changed row. */
export declare function isWrite(tag: string): boolean;
