import { Branch } from "./branch.js";
import type { Block, Router } from "./context.js";
import type { BranchAnswer } from "./api.js";
import type { Begun } from "./prefetch.js";
import type { Service, Vote } from "./service.js";
import { State } from "./state.js";
import type { Settings } from "./state.js";
/**
 * One run of a transaction's function, until the outcome. A run that starts without the coordinator ends with a plain
 * COMMIT, unless a second branch promotes it to a global transaction. A part is the run of a called service: it only votes.
 */
export declare class Attempt {
    #private;
    readonly state: State;
    /** Receives the id after a promotion, and the resources that have yet to apply the commit. */
    onChange: ((changes: {
        id: string;
    } | {
        pending: string[];
    }) => void) | undefined;
    /** The inner transactions that have not ended. */
    readonly openBlocks: Set<Block>;
    /** Why no further resource can join, if that is so. */
    joinRefusal: string | undefined;
    constructor(service: Service, begun: Begun | undefined, settings: Settings);
    /** Runs the function, and ends the transaction. */
    run<T>(ambient: Router, work: () => Promise<T>): Promise<T>;
    /** Runs the function as a part of a caller's transaction, and prepares its work. After a failure, all votes are No. */
    runPart(ambient: Router, work: () => Promise<void>): Promise<{
        votes: Vote[];
        failure?: Error;
    }>;
    /** Rolls back the transaction of a test. Throws if the test has committed some of its work. */
    discard(): Promise<void>;
    /** Gets the transaction ready for a request to another service. */
    announceCall(): Promise<void>;
    addRemoteVotes(votes: Vote[]): void;
    /** Returns the error of a statement that has failed its branch. The program may have caught that error. */
    statementError(): Error | undefined;
    /** Gives a rollback that a database has caused the class that the library's own commit would throw. */
    withLibraryClass(error: unknown): Promise<unknown>;
    /** Reports whether a resource is registered, and no other connection has joined in place of its pool. */
    canJoinImplicitly(resource: string): boolean;
    /** Returns the library's object for the work at a resource. */
    join(resource: string, source?: unknown): Promise<unknown>;
    /** Returns the branch of a connection that has joined. */
    joined(resource: string): Branch;
    /** Returns a branch that the program begins and prepares on its own connection. */
    manualBranch(resource: string): Promise<BranchAnswer>;
    /** Waits until the servers can hold the prepared branches, if the coordinator wants to be asked. */
    awaitSlots(resources: string[]): Promise<void>;
    /** Throws if the transaction takes no more work. */
    checkOpen(): void;
}
