/** The savepoints of a test's transactions have this prefix. They stand for whole transactions. */
export declare const testSavepointPrefix = "gavel_test_";
/**
 * Detects a rollback to a savepoint that has undone concurrent work. Inner transactions share their branch's connection, so a
 * savepoint of one also covers the statements of the others. Any statement counts, because a SELECT can write or lock.
 */
export declare class SavepointTracker {
    #private;
    /** Records the statements of a query, in that query's context. Throws if the query has undone concurrent work. */
    record(tags: string[], text: string): void;
}
/** Reports whether a command tag shows a changed row. */
export declare function isWrite(tag: string): boolean;
