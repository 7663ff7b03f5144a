// Shows the coordinator that this process lives, and finds the calls whose connections are dead.

import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

import { runInBackground } from "../base/background.js";
import { emitWarning } from "../base/errors.js";
import { markHandled, parseDuration } from "../base/time.js";
import { CallError, isBegun } from "./api.js";
import type { Answer, Method } from "./api.js";

// All times are milliseconds. The coordinator holds a call for `wait`.
const wait = "1s";
const overlapAfter = 500;
const timeout = 2000;
const pause = 250;
// The age at which the client asks about an attempt.
const overdueAge = 500;
// How long a transaction counts as open after a failed attempt to end it.
const retryPeriod = 5000;
const maxCalls = 1000;

/** One attempt of a call. */
export interface CallAttempt {
  readonly number: string;
  readonly started: number;
  /** Closes the connection. It is set until the response starts. */
  abandon?: (() => void) | undefined;
  isAbsent?: boolean;
  isAbandoned?: boolean;
}

/** The coordinator and the credentials of a successful call. */
export interface Route {
  index: number;
  authorization: string | undefined;
}

/** Calls KeepAlive. The index may exceed the number of coordinators. */
type Send = (route: Route, request: object, timeout: number) => Promise<Answer>;

/** Makes one KeepAlive call after another, unless the client is idle. It does not keep the process alive. */
export class KeepAlive {
  readonly id = randomUUID();
  readonly #send: Send;
  // The open transactions with their deadlines, and the attempts that may be abandoned.
  readonly #deadlines = new Map<string | undefined, number>();
  readonly #attempts = new Set<CallAttempt>();
  // It is undefined if KeepAlive is not available.
  #route: Route | undefined;
  #count = 0;
  // It is set by each Begin, and bridges the gaps between the transactions of a busy client.
  #wasUsed = false;
  #isRunning = false;
  #timer: NodeJS.Timeout | undefined;

  constructor(send: Send) {
    this.#send = send;
  }

  startAttempt(canAbandon: boolean): CallAttempt {
    const attempt = { number: String(this.#count++), started: performance.now() };
    if (canAbandon && this.#route) {
      this.#attempts.add(attempt);
      this.#scheduleCheck();
    }
    return attempt;
  }

  endAttempt(attempt: CallAttempt, method: Method, request: object): void {
    this.#attempts.delete(attempt);
    const id = findEndedId(method, request);
    if (this.#deadlines.has(id)) this.#deadlines.set(id, performance.now() + retryPeriod);
  }

  recordSuccess(route: Route | undefined, method: Method, request: object, answer: Answer): void {
    this.#route = route;
    this.#deadlines.delete(findEndedId(method, request));
    const begun = method === "BeginTransaction" ? answer : answer.next;
    if (!route || !isBegun(begun)) return;
    this.#deadlines.set(begun.transactionId, performance.now() + (parseDuration(begun.timeout) ?? 0));
    this.#wasUsed = true;
    this.#startLoop();
  }

  #scheduleCheck(): void {
    if (this.#isRunning || this.#attempts.size === 0) return;
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      this.#startLoop();
    }, pause).unref();
  }

  #startLoop(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    void runInBackground(() => this.#runLoop());
  }

  async #runLoop(): Promise<void> {
    for (let failures = 0, overdue; this.#route && (overdue = this.#findWork()); ) {
      const route = this.#route;
      let absent: string[] = [];
      // Otherwise a kill between two calls would break no call. The first call has the same faults.
      const overlap = setTimeout(() => void markHandled(this.#send(route, { client: this.id, wait }, timeout)), overlapAfter).unref();
      try {
        const request = { client: this.id, wait, calls: overdue.map(({ number }) => number) };
        absent = (await this.#send(route, request, timeout)).absentCalls ?? [];
        failures = 0;
      } catch (error) {
        // The calls of the transactions report a lasting CallError.
        if (!(error instanceof CallError)) emitWarning("a KeepAlive call failed", error);
        else if (error.code === "unauthenticated") route.authorization = undefined;
        // After one broken connection, the same coordinator must receive the next call in time.
        if (++failures > 1) route.index++;
      }
      clearTimeout(overlap);
      this.#abandonAbsent(overdue, absent);
      if (absent.length > 0 || failures > 1) await sleep(pause, undefined, { ref: false });
    }
    this.#isRunning = false;
    this.#scheduleCheck();
  }

  /** Returns the overdue attempts, or undefined if no call is needed. */
  #findWork(): CallAttempt[] | undefined {
    const [now, wasUsed] = [performance.now(), this.#wasUsed];
    this.#wasUsed = false;
    for (const [id, deadline] of this.#deadlines) {
      if (!(deadline > now)) this.#deadlines.delete(id);
    }
    const overdue = [...this.#attempts].filter(({ started }) => now - started >= overdueAge).slice(0, maxCalls);
    return wasUsed || this.#deadlines.size > 0 || overdue.length > 0 ? overdue : undefined;
  }

  /** Abandons an attempt at its second absence in a row. At the first, its response may be on the way. */
  #abandonAbsent(overdue: CallAttempt[], absent: string[]): void {
    for (const attempt of overdue) {
      const wasAbsent = attempt.isAbsent;
      attempt.isAbsent = absent.includes(attempt.number);
      if (wasAbsent && attempt.isAbsent && this.#attempts.delete(attempt)) {
        attempt.isAbandoned = true;
        attempt.abandon?.();
      }
    }
  }
}

/** A transaction stays open after the request for its grant. */
function findEndedId(method: Method, request: { transactionId?: string; delegate?: number }): string | undefined {
  return (method === "CommitTransaction" && !request.delegate) || method === "RollbackTransaction" ? request.transactionId : undefined;
}
