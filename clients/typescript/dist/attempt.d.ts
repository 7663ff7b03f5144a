import { Branch } from "./branch.js";
import type { BranchAnswer } from "./api.js";
import type { Begun } from "./prefetch.js";
import type { Service } from "./service.js";
import { State } from "./state.js";
import type { Settings } from "./state.js";
/**
 * One run of a transaction's function, until the outcome. A run that starts without the coordinator ends with a plain
 * COMMIT, unless a second branch promotes it to a global transaction.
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
    constructor(service: Service, begun: Begun | undefined, settings: Settings);
    /** Runs the function, and ends the transaction. */
    run<T>(work: () => Promise<T>): Promise<T>;
    /** Returns the library's object for the work at a resource. */
    join(resource: string, source: unknown): Promise<unknown>;
    /** Returns the branch of a connection that has joined. */
    joined(resource: string): Branch;
    /** Returns a branch that the program begins and prepares on its own connection. */
    manualBranch(resource: string): Promise<BranchAnswer>;
    /** Waits until the servers can hold the prepared branches, if the coordinator wants to be asked. */
    awaitSlots(resources: string[]): Promise<void>;
}
