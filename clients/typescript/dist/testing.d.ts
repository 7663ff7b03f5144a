import { Ambient } from "./ambient.js";
import type { Block } from "./context.js";
import type { Lock } from "./lock.js";
import type { Transaction } from "./transaction.js";
/** The test mode of a client. Turning it on throws a TypeError unless NODE_ENV is "test", as Jest and Vitest set it. */
export interface Testing {
    /** Turns the test mode on. The databases then commit one after the other, which is not atomic. */
    readonly localCommits: () => void;
    /** Turns the test mode on, and opens a transaction for all work on each registered pool. Pass it to `beforeEach`. */
    readonly begin: () => Promise<void>;
    /** Rolls back the transactions of `begin`. Pass it to `afterEach`. */
    readonly rollback: () => Promise<void>;
}
export declare class TestMode implements Testing {
    private readonly newFixture;
    isOn: boolean;
    fixture: Fixture | undefined;
    readonly locks: TestLocks;
    constructor(newFixture: () => Fixture);
    readonly localCommits: () => void;
    readonly begin: () => Promise<void>;
    readonly rollback: () => Promise<void>;
}
/** The transaction around one test. The application's transactions are savepoints in it, and run one at a time. */
export declare class Fixture extends Ambient {
    #private;
    open(): Promise<void>;
    close(): Promise<void>;
    runInner<T>(work: (tx: Transaction) => Promise<T>, isolation: string | undefined): Promise<T>;
    protected refuseUnjoined(resource: string): Error;
    protected begin(): Promise<Block>;
}
/** Named locks within one client, in place of the coordinator's locks. */
declare class TestLocks {
    #private;
    run<T>(name: string, work: (lock: Lock) => Promise<T>, wait: number): Promise<T>;
}
export {};
