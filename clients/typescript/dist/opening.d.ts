/** The statements at the start of a text that take no snapshot. */
export declare class Lead {
    /** Those that can be repeated, up to the first that cannot. */
    readonly statements: string[];
    /** The text has nothing but these. */
    readonly isWhole: boolean;
    /** A statement that takes the snapshot follows. */
    readonly hasQuery: boolean;
    /** A LOCK TABLE may follow a statement that cannot be repeated. */
    readonly locksLate: boolean;
    constructor(text: string);
    get locks(): boolean;
    get setsMode(): boolean;
    /** The statements up to the last one that must come before the snapshot. */
    get early(): string[];
}
