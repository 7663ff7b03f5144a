import type { ServerResponse } from "node:http";
import type { Context } from "../context.js";
/** Holds a response back until its votes are known. The votes must be in the header, because fetch cannot read trailers. */
export declare class BufferedResponse {
    #private;
    /** Resolves when the handler has ended the response. Rejects if the response cannot be delivered. */
    readonly ended: Promise<void>;
    isEnded: boolean;
    /** The context in which the handler has begun its response. */
    headContext: Context | undefined;
    constructor(response: ServerResponse);
    /** The handler's status. A second response can turn a success into an error, but not an error into a success. */
    get status(): number;
    /** Sends the handler's response. */
    send(votes: string, status?: number, body?: Buffer | string): void;
    /** Sends an error in place of the handler's response. */
    replace(votes: string, status: number, message: string): void;
}
