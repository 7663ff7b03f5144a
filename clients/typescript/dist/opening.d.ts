/** Yields the statements of a text, without comments. */
export declare function split(text: string): Generator<string>;
/** Reports whether a text starts with a query or DML, so the guard can come directly before it. */
export declare function startsWithQuery(text: string): boolean;
/** The statements at the start of a text that take no snapshot. */
export declare class Lead {
    #private;
    /** A statement that takes the snapshot follows. */
    readonly hasQuery: boolean;
    constructor(text: string);
    get locks(): boolean;
    get setsMode(): boolean;
    get hasSavepoint(): boolean;
    /** The text may read application_name, or keep it for a rollback to a savepoint. */
    get readsName(): boolean;
    /** The statements whose effects a rollback undoes. It does not move a cursor back. */
    get undone(): string[];
    /**
     * Returns what must run before the cursor is declared for the text, or undefined if the text goes without it. Within a
     * savepoint the program may recover from an error, so that must be the error of its own text.
     */
    beforeCursor(isNested: boolean): string[] | undefined;
}
