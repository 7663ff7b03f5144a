import type { Connection } from "./pg.js";
import type { Statement } from "./statements.js";
/** The prepared statements of one connection. A pooler may change the session, so only a direct connection has any. */
export declare class PlanCache {
    #private;
    isEnabled: boolean;
    constructor(connection: Connection);
    /** Counts a transaction, and reports whether it is time to check that the connection is direct. */
    countTransaction(): boolean;
    /** Returns the messages that run statements, without a Sync. */
    encode(statements: Statement[]): Buffer;
}
