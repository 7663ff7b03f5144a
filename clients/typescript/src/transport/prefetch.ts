import { runInBackground } from "../base/background.js";
import { formatDuration, parseDuration } from "../base/time.js";
import type { Answer } from "./api.js";
import type { Coordinators } from "./coordinators.js";

/** How long a prefetched transaction may wait for a caller, in milliseconds. */
export const maxAge = 200;
const maxQueues = 64;
const maxHeaderLength = 1024;
const returnLimits = { attempt: 1000, start: 0, total: 0 };

export interface BeginRequest {
  readonly resources: readonly string[];
  readonly label: string;
  /** In milliseconds. */
  readonly timeout: number;
}

/** A transaction that the coordinator has begun. */
export interface Begun {
  readonly answer: Answer;
  /** In milliseconds from now. */
  readonly timeout: number;
  /** The header with which the commit requests the next transaction, if the client is busy. */
  readonly nextBegin?: string | undefined;
}

interface Entry {
  readonly answer: Answer;
  /** When the commit was sent, and `Coordinators.failures` at that time. */
  readonly sentAt: number;
  readonly failures: number;
}

/** Transactions that came with the response to a commit. Each saves a busy client one BeginTransaction call. */
export class Prefetcher {
  readonly #coordinators: Coordinators;
  // The key is the header, so only an equal request gets a transaction.
  readonly #queues = new Map<string, { lastBegin: number; entries: Entry[] }>();
  #timer: NodeJS.Timeout | undefined;

  constructor(coordinators: Coordinators) {
    this.#coordinators = coordinators;
  }

  /** Returns a prefetched transaction if there is one. Otherwise the result has no `answer`. */
  take({ resources, label, timeout }: BeginRequest): Begun | { answer?: undefined; nextBegin?: string } {
    const header = JSON.stringify({ resources, label, timeout: formatDuration(timeout + maxAge) });
    const now = performance.now();
    const queue = this.#queues.get(header);
    if (!queue) {
      if (timeout > 0) this.#addQueue(header, now);
      return {};
    }
    const isBusy = now - queue.lastBegin < maxAge;
    queue.lastBegin = now;
    const entry = queue.entries.at(-1);
    if (!entry || !this.#isUsable(entry, now)) return isBusy ? { nextBegin: header } : {};
    queue.entries.pop();
    const left = (parseDuration(entry.answer.timeout) ?? timeout) - (now - entry.sentAt);
    return { answer: entry.answer, timeout: Math.min(timeout, left), nextBegin: header };
  }

  add(header: string, entry: Entry): void {
    const queue = this.#queues.get(header);
    if (queue) queue.entries.push(entry);
    else void this.#giveBack(entry);
    this.#scheduleExpiry();
  }

  /** Returns all transactions to the coordinator. */
  async clear(): Promise<void> {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const entries = [...this.#queues.values()].flatMap((queue) => queue.entries);
    this.#queues.clear();
    await Promise.all(entries.map((entry) => this.#giveBack(entry)));
  }

  /** After a failed call, another coordinator may be active, which would roll the transaction back. */
  #isUsable({ sentAt, failures }: Entry, now: number): boolean {
    return now - sentAt < maxAge && failures === this.#coordinators.failures;
  }

  #addQueue(header: string, now: number): void {
    if (header.length > maxHeaderLength || /[^ -~]/.test(header)) return;
    for (const [key, { entries }] of this.#queues) {
      if (this.#queues.size < maxQueues) break;
      if (entries.length === 0) this.#queues.delete(key);
    }
    if (this.#queues.size < maxQueues) this.#queues.set(header, { lastBegin: now, entries: [] });
  }

  /** The timer keeps the process alive, so a program that ends normally leaves no transaction open. */
  #scheduleExpiry(): void {
    this.#timer ??= runInBackground(() => setTimeout(() => {
      this.#timer = undefined;
      const now = performance.now();
      for (const { entries } of this.#queues.values()) {
        for (const entry of entries.splice(0)) {
          if (this.#isUsable(entry, now)) entries.push(entry);
          else void this.#giveBack(entry);
        }
        if (entries.length > 0) this.#scheduleExpiry();
      }
    }, maxAge / 2));
  }

  async #giveBack({ answer: { transactionId } }: Entry): Promise<void> {
    try {
      await this.#coordinators.call("RollbackTransaction", { transactionId, unused: true }, returnLimits);
    } catch {
      // The transaction has done no work, and expires at the coordinator.
    }
  }
}
