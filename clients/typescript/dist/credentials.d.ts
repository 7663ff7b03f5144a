import type { Agent } from "node:http";
import https from "node:https";
/**
 * Files in PEM, or a directory with ca.pem, cert.pem and key.pem, as `gavel init certs` creates it. With a token, the
 * authority is enough. The client reloads the files of a directory when they change.
 */
export type TLS = string | Pick<https.AgentOptions, "ca" | "cert" | "key">;
/** A bearer token, or a function that returns the current token. */
export type Token = string | (() => string | Promise<string>);
/** Returns the value of the Authorization header. No error contains the token. */
export declare function authorization(token: Token, timeout: number): Promise<string>;
/** The pool of TLS connections. A new pool replaces it when a certificate file changes. */
export declare class SecurePool {
    #private;
    constructor(tls: TLS | undefined);
    /** Returns the agent for the next request. */
    agent(): https.Agent;
    close(): void;
}
export declare function closeIdle(agent: Agent): void;
