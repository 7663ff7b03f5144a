import type { IncomingMessage, ServerResponse } from "node:http";
import type { Ambient } from "../ambient.js";
import type { Caller } from "./headers.js";
/** Middleware for node:http, Express and NestJS. `next` runs the handler, and may return its promise. */
export type Middleware = (request: IncomingMessage, response: ServerResponse, next: () => unknown) => unknown;
/** `beginPart` returns this process's part of a caller's transaction, or throws if the client cannot take part. */
export declare function createMiddleware(beginPart: (caller: Caller) => Ambient): Middleware;
