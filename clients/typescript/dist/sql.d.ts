import type { Answer } from "./api.js";
/** A parameter of a statement. Dates and others are text, in the database's own notation. */
export type Value = null | boolean | number | bigint | string | Uint8Array;
/** One statement at one resource. Its parameters are $1, $2 and so on. */
export interface Statement {
    resource: string;
    sql: string;
    args?: Value[];
    /** If set, the transaction rolls back unless the statement changes or returns exactly so many rows. */
    expectRows?: number;
}
/** What one statement did. */
export interface Result {
    /** Rows that the statement has changed or returned. */
    rowCount: number;
    /** The rows by the names of their columns. A whole number that a `number` cannot hold is a `bigint`. */
    rows: Record<string, Value>[];
}
/** A committed transaction. */
export interface Executed {
    /** Empty if a call with `group` repeats an earlier one. */
    id: string;
    /** One for each statement. Empty if an earlier call with the same key has run them: results are not stored. */
    results: Result[];
    /** Resources that will commit their part when they can: their databases were not reachable. */
    pending: string[];
}
export declare function encode({ resource, sql, args, expectRows }: Statement): object;
export declare function decode(answer: Answer): Executed;
