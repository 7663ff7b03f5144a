interface Pool {
    readonly key: object;
    readonly resource: string;
    size: number;
    /** In the order of arrival. */
    readonly requests: Set<Request>;
    /** The resources that users have held while they queued for this pool. */
    readonly queuedFrom: Set<string>;
    /** Counts the recent users with an unused name, minus those that used several pools. */
    unused: number;
}
interface Request {
    readonly user: PoolUser;
    readonly resource: string;
    readonly pool: Pool;
    state: "delayed" | "admitted" | "connected";
    wake?: () => void;
}
/** One transaction at a gate. */
export interface PoolUser {
    /** The resources that the transaction has named. */
    readonly names: readonly string[];
    /** Only the gate changes them. */
    requests: Request[];
    /** Makes the transaction roll back. */
    onDeadlock(resource: string, reason: string): void;
}
/** Tracks the connections of one client's transactions. */
export declare class PoolGate {
    #private;
    /**
     * Returns when the user may wait for a pool, or has left. That takes at most half of the milliseconds in `left`, because
     * the names that make a cycle possible may never be used.
     */
    request(user: PoolUser, resource: string, key: object, size: number, left: number): Promise<void>;
    /** Records that the pool of a resource has lent a connection. */
    connect(user: PoolUser, resource: string): void;
    /** Removes the user's request at a resource, or all its requests. Call it before their connections are released. */
    leave(user: PoolUser, resource?: string): void;
}
export {};
