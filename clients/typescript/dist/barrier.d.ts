/** The transaction of a barrier. */
interface State {
    readonly barriers: Barrier[];
    readonly pendingCalls: number;
    readonly foreignWork: number;
    /** Waits at the coordinator. After an error, the transaction has failed. */
    awaitCommits(resource: string, branch: number): Promise<void>;
}
/**
 * Read committed over databases, for one branch: a statement waits for the commits that its transaction has seen at the
 * other databases. The branch runs one statement at a time.
 */
export declare class Barrier {
    #private;
    /** Work before the join counts as a statement, because it may have taken a lock. */
    constructor(state: State, resource: string, branch: number, hasEarlierWork: boolean);
    /** Comes before a statement. After an error that must not be sent, and the transaction has failed. */
    beginStatement(): Promise<void>;
    /** It may be repeated. */
    endStatement(): void;
}
export {};
