import { randomUUID } from "node:crypto";

import { describeError, emitWarning, LockHeldError, LockLostError } from "../base/errors.js";
import { formatDuration, parseDuration, sleepUnlessAborted } from "../base/time.js";
import type { Answer } from "../transport/api.js";
import type { Coordinators } from "../transport/coordinators.js";
import { notifyLimits, refusedError, responseMargin, throwIfOutcome } from "../transport/service.js";

/** Settings of a lock. All times are milliseconds. */
export interface LockOptions {
  /**
   * How long the next holder waits if this process dies, from 1000 to 3600000. It must be longer than a failover of the
   * coordinator takes. Defaults to 15000.
   */
  ttl?: number;
  /** How long to wait for the lock, up to 3600000. Waiters get it in the order of their calls. Defaults to 0. */
  wait?: number;
  /** Shown to operators. */
  label?: string;
}

/** A lock within the function of `Gavel.lock`. */
export interface Lock {
  readonly name: string;
  /** The fencing token, which is higher than that of each earlier holder. Other systems can use it to refuse those. */
  readonly token: bigint;
  /** Aborted with a LockLostError when the lock is lost or released. */
  readonly signal: AbortSignal;
}

/**
 * A lock and its renewal. The lease counts from before its request was sent, and at the coordinator from after the
 * request arrived. So the lock is lost here first, unless the process is paused.
 */
export class LockLease {
  token = 0n;
  log = "";
  /** Why the lock is no longer held. */
  lost: LockLostError | undefined;
  /** The resources whose databases have the token. */
  readonly raised = new Set<string>();
  readonly listeners = new Set<(lost: LockLostError) => void>();
  readonly #coordinators: Coordinators;
  readonly #ttl: number;
  readonly #session = randomUUID();
  readonly #ended = new AbortController();
  #expiry: NodeJS.Timeout | undefined;

  private constructor(coordinators: Coordinators, readonly name: string, ttl: number) {
    this.#coordinators = coordinators;
    this.#ttl = ttl;
  }

  static async acquire(
    coordinators: Coordinators, name: string, { ttl = 15_000, wait = 0, label = "" }: LockOptions, connectTimeout: number,
  ): Promise<LockLease> {
    const lease = new LockLease(coordinators, name, ttl);
    try {
      await lease.#requestLock(wait, label, connectTimeout);
    } catch (error) {
      const failure = throwIfOutcome(error);
      // A request without an answer may have been granted.
      if (failure.mayHaveEffect || lease.token) await lease.release();
      if (failure.reason !== "LOCK_HELD") throw refusedError(failure);
      throw new LockHeldError(failure.message, { reason: failure.reason });
    }
    void lease.#keepLease();
    return lease;
  }

  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  async release(): Promise<void> {
    this.#markLost("its function has ended");
    try {
      await this.#coordinators.call("ReleaseLock", this.#describeHolder(), notifyLimits);
    } catch (error) {
      emitWarning(`lock ${this.name} stays held until its lease ends`, error);
    }
  }

  async #requestLock(wait: number, label: string, connectTimeout: number): Promise<void> {
    const end = performance.now() + wait;
    let sent = 0;
    const request = () => {
      sent = performance.now();
      const left = formatDuration(Math.max(end - sent, 0));
      return { name: this.name, session: this.#session, ttl: formatDuration(this.#ttl), wait: left, label };
    };
    const limit = wait + connectTimeout;
    const answer = await this.#coordinators.call("AcquireLock", request, { attempt: wait + responseMargin, start: limit, total: limit });
    this.token = BigInt(answer.lock?.token ?? 0);
    this.log = answer.lock?.logId ?? "";
    // A long wait uses the lease up, as it is counted here.
    if (performance.now() - sent > this.#ttl / 3) await this.#renewLease(connectTimeout);
    else this.#extendLease(sent, answer);
  }

  /** Only the coordinator's refusal or the end of the lease loses the lock. */
  async #keepLease(): Promise<void> {
    while (await sleepUnlessAborted(this.#ttl / 3, this.signal)) {
      try {
        await this.#renewLease(this.#ttl);
      } catch (error) {
        if ((error as { reason?: string }).reason === "LOCK_LOST") this.#markLost(describeError(error));
      }
    }
  }

  async #renewLease(limit: number): Promise<void> {
    let sent = 0;
    const request = () => {
      sent = performance.now();
      return { ...this.#describeHolder(), ttl: formatDuration(this.#ttl) };
    };
    // An attempt is short, because its answer may be lost with its coordinator.
    const limits = { attempt: this.#ttl / 6, start: limit, total: limit, signal: this.signal };
    const answer = await this.#coordinators.call("RenewLock", request, limits);
    if (!this.lost) this.#extendLease(sent, answer);
  }

  #extendLease(sent: number, { lock }: Answer): void {
    clearTimeout(this.#expiry);
    // Clocks run at slightly different rates.
    const left = sent + 0.99 * (parseDuration(lock?.left) ?? 0) - performance.now();
    this.#expiry = setTimeout(() => {
      this.#markLost("it could not be renewed before its lease ended");
    }, Math.max(left, 0)).unref();
  }

  #markLost(why: string): void {
    if (this.lost) return;
    clearTimeout(this.#expiry);
    const lost = (this.lost = new LockLostError(`lock ${this.name} is no longer held: ${why}`, { reason: "LOCK_LOST" }));
    for (const listener of this.listeners) listener(lost);
    this.#ended.abort(lost);
  }

  #describeHolder(): object {
    return { name: this.name, session: this.#session, token: String(this.token) };
  }
}
