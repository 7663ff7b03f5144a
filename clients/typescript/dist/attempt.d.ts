import { Branch } from "./branch.js";
import type { Answer, BranchAnswer } from "./coordinators.js";
import type { Service } from "./service.js";
import { State } from "./state.js";
import type { Terms } from "./state.js";
/** One run of a transaction's function, from the coordinator's answer to BeginTransaction until the outcome. */
export declare class Attempt {
    #private;
    readonly state: State;
    constructor(service: Service, begun: Answer, terms: Terms);
    /** Runs the function, and ends the transaction. `onCommit` gets the resources that have yet to apply the commit. */
    run<T>(work: () => Promise<T>, onCommit: (pending: string[]) => void): Promise<T>;
    /** Returns the library's object for the work at a resource. */
    join(resource: string, source: unknown): Promise<unknown>;
    /** Returns the branch of a connection that has joined. */
    joined(resource: string): Branch;
    /** Returns a branch that the program begins and prepares on its own connection. */
    hand(resource: string): Promise<BranchAnswer>;
    /** Waits until the servers can hold the prepared branches, if the coordinator wants to be asked. */
    awaitSlots(resources: string[]): Promise<void>;
}
