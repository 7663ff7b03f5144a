import type { Coordinators } from "./coordinators.js";
import { LockLostError } from "./errors.js";
/** Settings of a lock. All times are milliseconds. */
export interface LockOptions {
    /**
     * How long the next holder waits if this process dies, from 1000 to 3600000. It must be longer than a failover of the
     * coordinator takes. Defaults to 15000.
     */
    ttl?: number;
    /** How long to wait for the lock, up to 3600000. Waiters get it in the order of their calls. Defaults to 0. */
    wait?: number;
    /** Shown to operators. */
    label?: string;
}
/** A lock within the function of `Gavel.lock`. */
export interface Lock {
    readonly name: string;
    /** The fencing token, which is higher than that of each earlier holder. Other systems can use it to refuse those. */
    readonly token: bigint;
    /** Aborted with a LockLostError when the lock is lost or released. */
    readonly signal: AbortSignal;
}
/**
 * A lock and its renewal. The lease counts from before its request was sent, and at the coordinator from after the
 * request arrived. So the lock is lost here first, unless the process is paused.
 */
export declare class LockLease {
    #private;
    readonly name: string;
    token: bigint;
    log: string;
    /** Why the lock is no longer held. */
    lost: LockLostError | undefined;
    /** The resources whose databases have the token. */
    readonly raised: Set<string>;
    readonly listeners: Set<(lost: LockLostError) => void>;
    private constructor();
    static acquire(coordinators: Coordinators, name: string, { ttl, wait, label }: LockOptions, connectTimeout: number): Promise<LockLease>;
    get signal(): AbortSignal;
    release(): Promise<void>;
}
