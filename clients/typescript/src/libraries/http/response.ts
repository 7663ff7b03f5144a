import type { OutgoingHttpHeader, ServerResponse } from "node:http";

import { markHandled } from "../../base/time.js";
import { currentHttpContext } from "./context.js";
import type { HttpContext } from "./context.js";
import { votesHeader } from "./headers.js";

const maxBody = 16 << 20;

/** Holds a response back until its votes are known. The votes must be in the header, because fetch cannot read trailers. */
export class BufferedResponse {
  /** Resolves when the handler has ended the response. Rejects if the response cannot be delivered. */
  readonly ended: Promise<void>;
  isEnded = false;
  /** The context in which the handler has begun its response. */
  headContext: HttpContext | undefined;
  readonly #response: ServerResponse;
  readonly #end: (body: Buffer | string) => void;
  readonly #chunks: Uint8Array[] = [];
  #size = 0;
  // It is 0 until the handler writes the head.
  #headStatus = 0;
  #isSent = false;

  constructor(response: ServerResponse) {
    this.#response = response;
    this.#end = response.end.bind(response);
    const writeHead = response.writeHead.bind(response) as (...args: unknown[]) => ServerResponse;
    // The methods are never restored, because later middleware may have wrapped them.
    response.writeHead = (status: number, ...rest: unknown[]) => {
      if (!this.#isSent) this.#recordHead(status, rest);
      else if (!response.headersSent) writeHead(status, ...rest);
      return response;
    };
    // A handler that lacks a return responds twice. The second response must not change the headers of the first.
    const setHeader = response.setHeader.bind(response);
    response.setHeader = (name, value) => (this.isEnded && !this.#isSent ? response : setHeader(name, value));
    response.flushHeaders = () => undefined;
    // Frameworks read these properties to decide whether they must still respond.
    Object.defineProperties(response, {
      headersSent: { configurable: true, get: () => this.#headStatus > 0 },
      writableEnded: { configurable: true, get: () => this.isEnded },
    });
    this.ended = markHandled(new Promise((resolve, reject) => {
      const append = ([chunk, encoding]: unknown[]) => {
        this.#appendChunk(chunk, encoding);
        if (this.#size > maxBody) reject(new Error(`a response within a transaction must have at most ${String(maxBody)} bytes`));
      };
      response.write = (...args: unknown[]) => {
        append(args);
        for (const callback of args.filter(isCallback)) process.nextTick(callback);
        return true;
      };
      response.end = (...args: unknown[]) => {
        append(args);
        for (const callback of args.filter(isCallback)) response.once("finish", callback);
        this.isEnded = this.#size <= maxBody;
        // An inner transaction that responds in its last line ends first.
        setImmediate(resolve);
        return response;
      };
      response.once("close", () => reject(new Error("the connection to the caller was closed")));
    }));
  }

  /** The handler's status. A second response can turn a success into an error, but not an error into a success. */
  get status(): number {
    return Math.max(this.#headStatus, this.#response.statusCode);
  }

  /** Sends the handler's response. */
  send(votes: string, status = this.status, body: Buffer | string = Buffer.concat(this.#chunks)): void {
    this.#isSent = true;
    this.#response.statusCode = status;
    Reflect.deleteProperty(this.#response, "headersSent");
    Reflect.deleteProperty(this.#response, "writableEnded");
    this.#response.setHeader(votesHeader, votes);
    this.#response.setHeader("cache-control", "no-store");
    this.#end(body);
  }

  /** Sends an error in place of the handler's response. */
  replace(votes: string, status: number, message: string): void {
    const response = this.#response;
    for (const name of response.getHeaderNames()) response.removeHeader(name);
    this.#isSent = true;
    if (response.req.httpVersionMajor < 2) response.statusMessage = "";
    response.setHeader("content-type", "text/plain; charset=utf-8");
    this.send(votes, status, message);
  }

  #appendChunk(chunk: unknown, encoding: unknown): void {
    if (this.isEnded || this.#isSent) return;
    if (this.#headStatus === 0) this.#response.writeHead(this.#response.statusCode);
    if (!chunk || isCallback(chunk)) return;
    const bytes = Buffer.from(chunk as string, typeof encoding === "string" ? (encoding as BufferEncoding) : undefined);
    this.#size += bytes.length;
    if (this.#size <= maxBody) this.#chunks.push(bytes);
  }

  #recordHead(status: number, rest: unknown[]): void {
    const response = this.#response;
    this.headContext ??= currentHttpContext();
    response.statusCode = this.#headStatus = Math.max(status, this.#headStatus);
    if (typeof rest[0] === "string") response.statusMessage = rest[0];
    const headers = rest.find((value) => typeof value === "object") ?? {};
    // A list has pairs, or names and values in turn. It can repeat a name.
    const list = Array.isArray(headers) ? (headers as unknown[]) : Object.entries(headers);
    const flat = (Array.isArray(list[0]) ? list.flat() : list) as OutgoingHttpHeader[];
    const seen = new Set<string>();
    for (let i = 0; i < flat.length; i += 2) {
      const [name, value = ""] = [String(flat[i]).toLowerCase(), flat[i + 1]];
      response.setHeader(name, seen.has(name) ? [response.getHeader(name), value].flat().map(String) : value);
      seen.add(name);
    }
  }
}

function isCallback(value: unknown): value is () => void {
  return typeof value === "function";
}
