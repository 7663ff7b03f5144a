import http from "node:http";
import https from "node:https";
import { urlToHttpOptions } from "node:url";

import { sleepWithJitter } from "../base/time.js";
import { CallError, isolationMethods, isolationRefusals, parseResponse, pathOf } from "./api.js";
import type { Answer, Method } from "./api.js";
import { buildAuthorization, closeIdle, SecurePool } from "./credentials.js";
import type { TLS, Token } from "./credentials.js";
import { KeepAlive } from "./keepalive.js";
import type { CallAttempt, Route } from "./keepalive.js";

// A machine that is down does not refuse a connection. All times are milliseconds.
const dialTimeout = 3000;
// The first and the longest pause between two attempts.
const firstPause = 20;
const maxPause = 1000;
// How often a call that ends a transaction asks standbys after its time is over. A proxy may choose another coordinator
// for each request, and a stopping owner waits for a transaction that has not ended.
const maxLateEndings = 32;
const endingMethods: readonly Method[] = ["CommitTransaction", "RollbackTransaction"];

/** How long a call may take, in milliseconds. */
export interface Limits {
  /** One attempt. */
  attempt: number;
  /** All attempts, while none of them can have had an effect. */
  start: number;
  /** All attempts, once one may have had an effect. */
  total: number;
  /** Ends the call early, and closes its connection. */
  signal?: AbortSignal;
}

/** Facts about a call, which become request headers. */
export interface Hints {
  /** The transaction may hold rows. A stopping coordinator must still admit it, and it does not wait for an outage to end. */
  hasWork?: boolean;
  /** The resources that the caller can omit. The call does not wait for the end of their outages. */
  optional?: readonly string[];
  /** The request for the next transaction. Only the first attempt sends it. */
  nextBegin?: string | undefined;
}

interface Address extends Pick<http.RequestOptions, "hostname" | "port" | "auth"> {
  readonly origin: string;
  readonly prefix: string;
  readonly isSecure: boolean;
}

/** The coordinators that share a log. One is active, and the others reject calls. */
export class Coordinators {
  /** Counts the attempts that got no definite response. */
  failures = 0;
  readonly #addresses: [Address, ...Address[]];
  readonly #token: Token | undefined;
  readonly #plain = new http.Agent({ keepAlive: true });
  readonly #secure: SecurePool;
  readonly #keepAlive = new KeepAlive((route, request, timeout) => this.#sendKeepAlive(route, request, timeout));
  readonly #wrongOrigins = new Set<string>();
  #current = 0;
  #isClosed = false;

  constructor(urls: string[], tls: TLS | undefined, token: Token | undefined) {
    const protocols = tls === undefined ? ["http:", "https:"] : ["https:"];
    // A comma in a password splits a URL, so any entry may hold a part of the password.
    const hasCredentials = urls.join().includes("@");
    const [first, ...others] = urls.map((url) => parseAddress(parseUrl(url, protocols, hasCredentials)));
    if (!first) throw new TypeError("url must name a coordinator");
    this.#addresses = [first, ...others];
    this.#secure = new SecurePool(tls);
    this.#token = token;
  }

  get hasTokenProvider(): boolean {
    return typeof this.#token === "function";
  }

  get hasStandby(): boolean {
    return this.#addresses.length > 1;
  }

  /**
   * Calls a method until it has a definite response or the time is over. Throws the CallError of the last attempt, whose
   * `mayHaveEffect` covers all attempts. If the request is a function, it creates the request of each attempt.
   */
  async call(method: Method, request: object | (() => object), limits: Limits, hints: Hints = {}): Promise<Answer> {
    const begun = performance.now();
    let canAbandon = true;
    let maxLateCalls = Math.max(this.#addresses.length, endingMethods.includes(method) ? maxLateEndings : 0);
    this.#isClosed = false;
    for (let pause = firstPause, mayHaveEffect = false, lateCalls = 0; ; pause = Math.min(pause * 1.6, maxPause)) {
      const index = this.#current;
      const address = this.#addresses[index] ?? this.#addresses[0];
      const tracked = this.#keepAlive.startAttempt(canAbandon);
      let isLate: boolean;
      try {
        const headers: http.OutgoingHttpHeaders = { "Content-Type": "application/json" };
        if (hints.hasWork) headers["Gavel-Has-Work"] = "1";
        if (hints.nextBegin && pause === firstPause) headers["Gavel-Next-Begin"] = hints.nextBegin;
        headers["Gavel-Call"] = `${this.#keepAlive.id}/${tracked.number}`;
        const route: Route = { index, authorization: undefined };
        if (this.#token) headers.Authorization = route.authorization = await buildAuthorization(this.#token, limits.attempt);
        const body = typeof request === "function" ? (request as () => object)() : request;
        const { status, text, isTracked } = await this.#postRequest(address, method, headers, JSON.stringify(body), { ...limits, tracked });
        const answer = parseResponse(method, body, status, text, address.origin);
        this.#keepAlive.recordSuccess(isTracked ? route : undefined, method, body, answer);
        return answer;
      } catch (error) {
        if (!(error instanceof CallError)) throw error;
        mayHaveEffect = error.mayHaveEffect = !error.isOutcome && (mayHaveEffect || error.mayHaveEffect);
        if (isDefinite(method, error) || error.isOutageOf(hints.optional) || limits.signal?.aborted) throw error;
        if (error.metadata.outage !== "true") {
          this.failures++;
          // The next call also starts at the next coordinator. A concurrent call may have moved on already.
          if (this.#current === index) this.#current = (index + 1) % this.#addresses.length;
        } else if (hints.hasWork) {
          throw error;
        }
        // A pause of this process or of a coordinator can use up the time before the active coordinator was tried.
        isLate = performance.now() + pause > begun + (mayHaveEffect ? limits.total : limits.start);
        const mayBeElsewhere = error.reason === "STANDBY" || error.isTimeout;
        if (error.isTimeout && isLate) maxLateCalls = this.#addresses.length;
        if (isLate && (!mayBeElsewhere || ++lateCalls >= maxLateCalls)) throw error;
      } finally {
        this.#keepAlive.endAttempt(tracked, method, request);
      }
      // A slow proxy could make every attempt look lost.
      if (tracked.isAbandoned) canAbandon = false;
      if (!isLate) await sleepWithJitter(pause);
    }
  }

  /**
   * Delivers a request at most once, in the background. Its error does not change the coordinator that other calls use.
   * `skipped` counts the coordinators that come last instead of first.
   */
  async notify(method: Method, request: object, timeout: number, skipped = 0): Promise<void> {
    const headers: http.OutgoingHttpHeaders = { "Content-Type": "application/json" };
    if (this.#token) headers.Authorization = await buildAuthorization(this.#token, timeout);
    const first = (this.#current + skipped) % this.#addresses.length;
    const addresses = [...this.#addresses.slice(first), ...this.#addresses.slice(0, first)];
    for (const address of addresses) {
      try {
        const response = await this.#postRequest(address, method, headers, JSON.stringify(request), { attempt: timeout, isBackground: true });
        parseResponse(method, request, response.status, response.text, address.origin);
        return;
      } catch (error) {
        if (!(error instanceof CallError) || error.mayHaveEffect || error.isFinal || address === addresses.at(-1)) throw error;
        if (error.metadata.outage) throw error; // Only the active coordinator reports an outage.
      }
    }
  }

  /** Closes the connections that no call uses. The connections of KeepAlive close when their calls end. */
  close(): void {
    this.#isClosed = true;
    this.#closeIdle();
  }

  #closeIdle(): void {
    closeIdle(this.#plain);
    this.#secure.close();
  }

  async #sendKeepAlive(route: Route, request: object, timeout: number): Promise<Answer> {
    const address = this.#addresses[route.index % this.#addresses.length] ?? this.#addresses[0];
    const headers: http.OutgoingHttpHeaders = { "Content-Type": "application/json" };
    if (this.#token) headers.Authorization = route.authorization ??= await buildAuthorization(this.#token, timeout);
    const response = await this.#postRequest(address, "KeepAlive", headers, JSON.stringify(request), { attempt: timeout, isBackground: true })
      .catch((error: unknown) => {
        this.#closeIdle(); // The next call must not take another dead connection.
        throw error;
      });
    if (this.#isClosed) this.#closeIdle();
    return parseResponse("KeepAlive", request, response.status, response.text, address.origin);
  }

  #postRequest(
    { hostname, port, auth, origin, prefix, isSecure }: Address,
    method: Method,
    headers: http.OutgoingHttpHeaders,
    body: string,
    { attempt, signal, isBackground, tracked }: Pick<Limits, "attempt" | "signal"> & { isBackground?: boolean; tracked?: CallAttempt },
  ): Promise<{ status: number; text: string; isTracked: boolean }> {
    return new Promise((resolve, reject) => {
      const agent = isSecure ? this.#secure.agent() : this.#plain;
      const path = prefix + pathOf(method);
      const call = (isSecure ? https : http).request({ hostname, port, auth, path, method: "POST", headers, agent, signal });
      let isConnected = call.reusedSocket;
      let isTimeout = false;
      const startTimer = () => setTimeout(() => {
        isTimeout = true;
        call.destroy(new Error(isConnected ? "no answer in time" : "no connection in time"));
      }, isConnected ? attempt : Math.min(dialTimeout, attempt)).unref();
      let timer = startTimer();
      const onConnect = () => {
        isConnected = true;
        clearTimeout(timer);
        timer = startTimer();
      };
      const rejectAddress = (advice: string, cause?: Error) => {
        this.#wrongOrigins.add(origin);
        // Another address may still be right.
        const isFinal = this.#addresses.every((address) => this.#wrongOrigins.has(address.origin));
        reject(new CallError(`${origin} ${advice}`, isFinal ? "failed_precondition" : "", { isUnsent: true, cause }));
      };
      const onError = (cause: NodeJS.ErrnoException) => {
        clearTimeout(timer);
        if (isHttp2Greeting(cause)) {
          rejectAddress("is a gRPC port: use the coordinator's HTTP address, whose default port is 7441", cause);
          return;
        }
        const code = /CERT|UNKNOWN_CA|SIGNATURE/.test(cause.code ?? "") ? "unauthenticated" : "";
        const text = `${isConnected ? "no answer from" : "no connection to"} ${origin}: ${cause.message || String(cause.code)}`;
        let advice = "";
        if (code && !isConnected) advice = "; check the URL's host, and the ca.pem in GAVEL_TLS";
        // With TLS, a gRPC server may close the connection without a greeting.
        else if (!code && isSecure && isConnected && !isTimeout && !call.reusedSocket) {
          advice = "; if this is the gRPC port, use the coordinator's HTTP address";
        }
        reject(new CallError(text + advice, code, { isUnsent: !isConnected, isTimeout, cause }));
      };
      call.on("socket", (socket) => {
        // The agent references the socket again when it reuses it.
        if (isBackground) socket.unref();
        if (socket.connecting) socket.once(isSecure ? "secureConnect" : "connect", onConnect);
        else if (!isConnected) onConnect();
      });
      if (tracked) {
        tracked.abandon = () => {
          isTimeout = true;
          this.#closeIdle(); // The idle connections are probably dead too.
          call.destroy(new Error("the call is not running at the active coordinator"));
        };
      }
      call.on("error", onError);
      call.on("response", (response) => {
        if (tracked) tracked.abandon = undefined;
        const parts: Buffer[] = [];
        response.on("data", (part: Buffer) => parts.push(part));
        response.on("error", onError);
        response.on("end", () => {
          clearTimeout(timer);
          this.#wrongOrigins.delete(origin);
          const text = Buffer.concat(parts).toString();
          // A coordinator with TLS sends this response to plain HTTP, without running the request.
          const needsTls = response.httpVersion === "1.0" && text.startsWith("Client sent an HTTP request to an HTTPS server");
          if (needsTls) rejectAddress("requires TLS: use https://");
          else resolve({ status: response.statusCode ?? 0, text, isTracked: "gavel-call" in response.headers });
        });
      });
      call.end(body);
    });
  }
}

/** Reports whether an error ends a call, although there is time for another attempt. */
function isDefinite(method: Method, error: CallError): boolean {
  if (error.isOutcome || (isolationMethods.includes(method) && isolationRefusals.includes(error.reason))) return true;
  // A refusal does not show whether an earlier attempt has run the statements.
  return error.isFinal && !(method === "ExecuteTransaction" && error.mayHaveEffect);
}

/** Reports whether a response could not be parsed because it is a SETTINGS frame of HTTP/2. */
function isHttp2Greeting({ rawPacket }: Error & { rawPacket?: Buffer }): boolean {
  return rawPacket?.subarray(3, 9).equals(Buffer.of(4, 0, 0, 0, 0, 0)) === true;
}

function parseAddress(url: URL): Address {
  const { hostname, port, auth } = urlToHttpOptions(url);
  return { hostname, port, auth, origin: url.origin, prefix: url.pathname.replace(/\/$/, ""), isSecure: url.protocol === "https:" };
}

function parseUrl(text: string, protocols: string[], hasCredentials: boolean): URL {
  try {
    const url = new URL(text);
    if (protocols.includes(url.protocol)) return url;
  } catch {
    // The text is no URL.
  }
  const got = hasCredentials ? "a value with credentials; percent-encode their special characters" : JSON.stringify(text);
  throw new TypeError(`url must be like ${String(protocols.at(0))}//HOST:PORT (got ${got})`);
}
