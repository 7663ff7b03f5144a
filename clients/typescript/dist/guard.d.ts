import type { Owner } from "./context.js";
import type { Client, Query } from "./pg.js";
import { Session } from "./session.js";
/**
 * Decides whose statement a client of pg gets. It stays with the client from its first join, because the statements of
 * an ended transaction can arrive at any later time.
 *
 * It sits at the client's queue, below `query`. There all forms of `query` look the same, and a tracer, a wrapper or a
 * bound copy of the method cannot get past it.
 */
export declare class Guard {
    #private;
    readonly session: Session;
    readonly client: Client;
    /** For a client of a registered pool: returns the error for a query that must not run without a branch. */
    checkUnjoined: ((query: Query) => Error | undefined) | undefined;
    static of(client: Client): Guard;
    private constructor();
    /** Whether the client was given back to its pool while a branch had it. */
    get isReleased(): boolean;
    /** Gives the client to a branch, and reports whether it was free. */
    attach(owner: Owner): boolean;
    detach(owner: Owner): void;
    /** Fails a query that was not sent. */
    refuse(query: Query, error: Error): void;
    /** Keeps the error of a query from ending the process if the program does not wait for it. */
    silence(query: Query): void;
}
