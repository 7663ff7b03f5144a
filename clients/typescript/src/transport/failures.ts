// Reports the transactions that a database's error has ended. The coordinator cannot see their cause.
import { debuglog } from "node:util";

import { runInBackground } from "../base/background.js";
import { lockLost, sqlstate } from "../base/errors.js";
import type { Coordinators } from "./coordinators.js";

// All times are milliseconds.
const batchDelay = 1000;
const reportTimeout = 2000;
const closeTimeout = 1000;
// Local commits are reported for this time after a failure, so the coordinator sees the recovery.
const recoveryPeriod = 60_000;
const maxKeys = 64;
const debug = debuglog("gavel");

export interface Failure {
  readonly resource: string;
  readonly sqlstate: string;
}

/** Returns the reason for a rollback. The database's message may have the application's data. */
export function describeFailure({ resource, sqlstate }: Failure): string {
  return `${resource} failed ${sqlstate ? `with SQLSTATE ${sqlstate}` : "without a SQLSTATE"}`;
}

/** The errors of one transaction's databases. */
export class DatabaseErrors {
  // For each resource: the first error since its last successful statement.
  readonly #unrecovered = new Map<string, Failure>();
  readonly #bySqlstate = new Map<string, Failure>();

  record(resource: string, error: unknown): void {
    const failure = { resource, sqlstate: sqlstate(error) };
    if (lockLost.includes(failure.sqlstate)) return;
    if (!this.#unrecovered.has(resource)) this.#unrecovered.set(resource, failure);
    if (failure.sqlstate) this.#bySqlstate.set(failure.sqlstate, failure);
  }

  recordSuccess(resource: string): void {
    this.#unrecovered.delete(resource);
  }

  /** Returns the failure that has ended the transaction. An error can leave the function through a savepoint. */
  findCause(thrown: unknown): Failure | undefined {
    return [...this.#unrecovered.values()][0] ?? this.#bySqlstate.get(sqlstate(thrown));
  }
}

/** Sends each batch at most once. Neither its timer nor its request keeps the process alive. */
export class FailureReporter {
  readonly #coordinators: Coordinators;
  readonly #batch = new Map<string, Failure & { count: number; begun: number }>();
  #localCommits = 0;
  #lastFailure = -Infinity;
  #timer: NodeJS.Timeout | undefined;
  #sending = Promise.resolve();

  constructor(coordinators: Coordinators) {
    this.#coordinators = coordinators;
  }

  countLocalCommit(): void {
    if (performance.now() - this.#lastFailure >= recoveryPeriod) return;
    this.#localCommits++;
    this.#scheduleFlush();
  }

  record(failure: Failure, hasId: boolean): void {
    const key = describeFailure(failure);
    this.#lastFailure = performance.now();
    const { count = 0, begun = 0 } = this.#batch.get(key) ?? {};
    if (count > 0 || this.#batch.size < maxKeys) this.#batch.set(key, { ...failure, count: count + 1, begun: begun + Number(hasId) });
    this.#scheduleFlush();
  }

  /** Sends the pending failures, and keeps the process alive for a short time to do so. */
  close(): Promise<void> {
    return new Promise((resolve) => {
      const limit = setTimeout(resolve, closeTimeout);
      void this.#flushBatch().then(() => clearTimeout(limit)).then(resolve);
    });
  }

  #scheduleFlush(): void {
    this.#timer ??= runInBackground(() => setTimeout(() => void this.#flushBatch(), batchDelay).unref());
  }

  #flushBatch(): Promise<void> {
    return (this.#sending = this.#sending.then(async () => {
      clearTimeout(this.#timer);
      this.#timer = undefined;
      if (this.#batch.size === 0 && this.#localCommits === 0) return;
      const request = { failures: [...this.#batch.values()], localCommits: this.#localCommits };
      this.#batch.clear();
      this.#localCommits = 0;
      await this.#coordinators.notify("ReportFailures", request, reportTimeout).catch((error: unknown) => {
        debug("a failure report was dropped: %s", error);
      });
    }));
  }
}
