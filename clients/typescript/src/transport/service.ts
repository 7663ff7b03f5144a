import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

import { runInBackground } from "../base/background.js";
import { AbortedError, emitWarning, HeuristicError, InDoubtError, isRetryable, RefusedError, retryable } from "../base/errors.js";
import { formatDuration, markHandled, parseDuration, sleepUnlessAborted } from "../base/time.js";
import { CallError, isBegun, isolationRefusals } from "./api.js";
import type { Answer, Evidence, Grant, Method, TransactionAnswer } from "./api.js";
import { Availability } from "./availability.js";
import type { Coordinators, Hints, Limits } from "./coordinators.js";
import { FailureReporter } from "./failures.js";
import type { Claim } from "./idempotency.js";
import { maxAge, Prefetcher } from "./prefetch.js";
import type { BeginRequest, Begun } from "./prefetch.js";

// How long the coordinator may keep an answer back, until all databases have committed, in milliseconds.
const applyWait = 5000;
/** What an answer may take beyond the wait that its request allows, in milliseconds. */
export const responseMargin = 5000;
/** How long a call may keep the program if a timeout at the coordinator has the same effect. */
export const notifyLimits = { attempt: 2000, start: 2000, total: 2000 };
/** The same for the rollback of prepared branches, whose rows stay locked if the call is lost. */
const evidenceLimits = { attempt: 10_000, start: 2000, total: 10_000 };
// How long a lone branch retries the request for its name. It is enough to replace a dead connection, or to skip a standby.
const reservePeriod = 250;
// The pause after a coordinator has refused to look for a deadlock.
const refusalPause = 1000;
const noDecision = "no decision has arrived for an attached branch, so its connection was closed";
const earlierCall = "; an earlier call with this key may have committed";

export const maxBranches = 64;

export interface Vote {
  branch: number;
  vote: "VOTE_YES" | "VOTE_NO" | "VOTE_READ_ONLY" | "VOTE_UNKNOWN";
  evidence?: Evidence;
  mark?: string | undefined;
  working?: string;
  reason?: string;
  sqlstate?: string;
}

/** The vote of a delegate, which a called service never has. */
export type DelegateVote = Omit<Vote, "vote"> & { vote: "VOTE_COMMITTED" | "VOTE_NO" | "VOTE_UNKNOWN" };
/** The votes of a request for the commit. */
export type Votes = readonly (Vote | DelegateVote)[];

/** The coordinator's calls for transactions. It turns their failures into outcomes. */
export class Service {
  readonly reporter: FailureReporter;
  readonly #coordinators: Coordinators;
  readonly #connectTimeout: number;
  readonly #patience: number;
  readonly #prefetcher: Prefetcher;
  readonly #availability: Availability;
  #lastCommitDuration = 0;

  constructor(coordinators: Coordinators, connectTimeout: number, patience: number) {
    this.#coordinators = coordinators;
    this.#connectTimeout = connectTimeout;
    this.#patience = patience;
    this.#prefetcher = new Prefetcher(coordinators);
    this.#availability = new Availability(coordinators);
    this.reporter = new FailureReporter(coordinators);
  }

  close(): void {
    this.#availability.reset();
    void Promise.all([this.#prefetcher.clear(), this.reporter.close()]).then(() => this.#coordinators.close());
  }

  /** Begins a transaction. If the answer has `existing`, an earlier transaction with the claim's key is committed instead. */
  async begin(request: BeginRequest, claim: Claim | undefined): Promise<Begun> {
    const taken = claim ? undefined : this.#takePrefetched(request);
    if (taken?.answer) return taken;
    const { resources, timeout, label } = request;
    // The coordinator holds the call while another transaction has the key.
    const limits = this.#chooseLimits("BeginTransaction", claim ? timeout : 0);
    const body = { resources, timeout: formatDuration(timeout), label, ...claim };
    let answer: Answer;
    try {
      answer = await this.#coordinators.call("BeginTransaction", body, limits, { optional: resources });
    } catch (error) {
      const failure = throwIfOutcome(error);
      if (!failure.isOutageOf(resources)) throw refusedError(failure, claim ? earlierCall : "");
      // The transaction may never use that database. Otherwise its join enlists the database, or is refused.
      return await this.begin({ ...request, resources: resources.filter((name) => name !== failure.metadata.resource) }, claim);
    }
    this.#availability.reset();
    if (answer.existing) await this.#awaitApplied(answer.existing);
    return { answer, timeout: parseDuration(answer.timeout) ?? timeout, nextBegin: taken?.nextBegin };
  }

  /** A transaction belongs to the caller that began it, and the next token may name another caller. */
  #takePrefetched(request: BeginRequest): ReturnType<Prefetcher["take"]> {
    return this.#coordinators.hasTokenProvider ? {} : this.#prefetcher.take(request);
  }

  /** Begins a transaction only to get the name of a branch that may stay alone. Returns undefined if no coordinator can do that now. */
  async reserve(request: BeginRequest): Promise<Begun | undefined> {
    const taken = this.#takePrefetched(request);
    if (taken.answer) return taken;
    if (this.#availability.isDown()) return undefined;
    const { resources, timeout } = request;
    const limits = { attempt: Math.min(notifyLimits.attempt, timeout / 3), start: reservePeriod, total: reservePeriod };
    try {
      const answer = await this.#coordinators.call("BeginTransaction", { ...request, timeout: formatDuration(timeout) }, limits, { optional: resources });
      return { answer, timeout, nextBegin: taken.nextBegin };
    } catch (error) {
      const failure = throwIfOutcome(error);
      if (failure.isOutageOf(resources)) return undefined;
      // Work without a name would bypass the drain of a resource.
      if (failure.isFinal || failure.reason === "RESOURCE_UNAVAILABLE") throw refusedError(failure);
      this.#availability.recordFailure(failure);
      return undefined;
    }
  }

  /**
   * Ends a reservation in the background. If that fails, the reservation expires. A rollback also removes a branch that a
   * crash during its commit has left prepared.
   */
  endReservation({ answer: { transactionId = "", branches = [] }, nextBegin }: Begun, rollbackReason: string | undefined): void {
    const votes = branches.map(({ branch }): Vote => ({ branch, vote: "VOTE_READ_ONLY" }));
    void markHandled(runInBackground(() => rollbackReason === undefined
      ? this.#sendCommit(buildCommit(transactionId, votes, true), 0, nextBegin)
      : this.#coordinators.call("RollbackTransaction", { transactionId, reason: rollbackReason }, notifyLimits)));
  }

  /** Waits as long as a commit does for the changes of an earlier transaction. Throws unless that transaction is committed. */
  async #awaitApplied({ transactionId, outcome }: TransactionAnswer): Promise<void> {
    if (outcome !== "OUTCOME_COMMITTED") await this.wait(transactionId);
    const limits = { attempt: applyWait + responseMargin, start: 0, total: 0 };
    // The decision stands without a response.
    await this.#coordinators.call("CommitTransaction", { transactionId, wait: formatDuration(applyWait) }, limits).catch(throwIfOutcome);
  }

  /** `wait` is how long the coordinator may hold the call, in milliseconds. */
  #chooseLimits(method: Method, wait = 0): Limits {
    const limit = this.#connectTimeout;
    // BeginTransaction waits for nothing else, so a coordinator that is silent for longer may be paused.
    const attempt = wait + responseMargin + (method === "BeginTransaction" && this.#coordinators.hasStandby ? 0 : limit);
    return { attempt, start: limit, total: wait + limit };
  }

  /** Runs a whole transaction. Without a key of the program, it has a new one. */
  async execute(request: object, key: string | undefined, timeout: number): Promise<Answer> {
    const idempotencyKey = key ?? randomUUID();
    // An answer that is not awaited is lost with its rows.
    const limits = { attempt: timeout + applyWait + responseMargin, start: this.#connectTimeout, total: timeout + this.#patience };
    try {
      return await this.#coordinators.call("ExecuteTransaction", { ...request, idempotencyKey }, limits);
    } catch (error) {
      const failure = throwIfOutcome(error);
      if (failure.mayHaveEffect) {
        throw new InDoubtError(
          `the outcome is unknown, and the transaction may have committed: ${failure.message}; repeat the call with ` +
            `the key ${idempotencyKey}`,
          { key: idempotencyKey, reason: failure.reason, cause: failure.cause },
        );
      }
      throw refusedError(failure, key === undefined ? "" : earlierCall);
    }
  }

  /** Returns when a transaction is known to be committed, and throws any other outcome. */
  async wait(id: string, patience = this.#patience): Promise<void> {
    const end = performance.now() + patience;
    for (let delay = 20; ; delay = Math.min(delay * 1.6, 1000)) {
      const left = Math.max(end - performance.now(), 0);
      const outcome = await this.#fetchOutcome(id, left);
      if (outcome === "COMMITTED") return;
      if (outcome === "FORGOTTEN" || performance.now() + delay > end) {
        throw inDoubtError(id, `the coordinator answered ${outcome}`, outcome);
      }
      await sleep(delay);
    }
  }

  /** Returns an outcome that is not final, or COMMITTED, and throws the others. */
  async #fetchOutcome(id: string, left: number): Promise<string> {
    let answer: Answer;
    try {
      const limits = { attempt: Math.min(responseMargin, left + 100), start: left, total: left };
      answer = await this.#coordinators.call("GetTransaction", { transactionId: id }, limits);
    } catch (error) {
      const failure = throwIfOutcome(error);
      throw failure.code === "invalid_argument" ? refusedError(failure) : inDoubtError(id, failure.message, failure.reason, failure);
    }
    const transaction = answer.transaction ?? { transactionId: id };
    const outcome = (transaction.outcome ?? "OUTCOME_UNKNOWN").replace("OUTCOME_", "");
    if (outcome === "ROLLED_BACK" || outcome.startsWith("HEURISTIC")) throw outcomeError(id, outcome, transaction);
    return outcome;
  }

  /** Makes a call that may be repeated, and decides nothing. */
  async call(method: Method, request: object, hints?: Hints): Promise<Answer> {
    try {
      return await this.#coordinators.call(method, request, this.#chooseLimits(method), hints);
    } catch (error) {
      const { transactionId: id } = request as { transactionId?: string };
      if (id && error instanceof CallError && error.reason === "ROLLED_BACK") {
        // The refusal does not have the cause of the rollback.
        const canRetry = await this.wait(id, this.#connectTimeout).then(() => false, retryable);
        throw new AbortedError(error.message, { id, reason: error.reason, retryable: canRetry });
      }
      throw refusedError(throwIfOutcome(error));
    }
  }

  /** Repeats an enlistment, which changes nothing. Throws only if the database has an outage. */
  async checkOutage(request: { resources: string[] }): Promise<void> {
    try {
      await this.#coordinators.notify("EnlistBranch", request, responseMargin);
    } catch (error) {
      if (!(error instanceof CallError)) throw error;
      if (error.isOutageOf(request.resources)) throw refusedError(error);
    }
  }

  /**
   * Asks for the commit until the outcome is known, and returns the resources that have yet to commit. With `complete`, a
   * branch without a vote makes the transaction roll back. The patience counts from `askedAt`, the time of the first request.
   */
  async commit(id: string, votes: Votes, nextBegin: string | undefined, complete: boolean, askedAt = performance.now()): Promise<string[]> {
    const left = () => Math.max(askedAt + this.#patience - performance.now(), 0);
    try {
      return (await this.#sendCommit(buildCommit(id, votes, complete), left(), nextBegin)).pendingResources ?? [];
    } catch (error) {
      const failure = throwIfOutcome(error);
      if (!failure.isFinal) throw inDoubtError(id, failure.message, failure.reason, failure);
    }
    // This coordinator does not take the request. It may still know the outcome.
    await this.wait(id, left());
    return [];
  }

  /**
   * Sends the votes of all other branches, and returns the delegate's grant. Without a grant no marker is written, so each error
   * is a rollback. `left` is in milliseconds.
   */
  async requestGrant(
    id: string, votes: Vote[], complete: boolean, branches: { delegate: number; attached: number[] }, left: number, signal: AbortSignal,
  ): Promise<Grant> {
    const patience = Math.min(left, this.#patience);
    const limits = { attempt: applyWait + responseMargin, start: patience, total: patience, signal };
    try {
      const { grant } = await this.#coordinators.call("CommitTransaction", { ...buildCommit(id, votes, complete), ...branches }, limits);
      if (!grant) throw new Error("the coordinator did not return a grant");
      return grant;
    } catch (error) {
      const { message, reason, isFinal, cause } = throwIfOutcome(error);
      throw new AbortedError(`transaction ${id} was rolled back: no coordinator has granted its commit: ${message}; none of its changes remain`, {
        id, cause, reason: isFinal ? reason : "ROLLED_BACK_BY_CLIENT", retryable: !isFinal,
      });
    }
  }

  /** Is `commit` for a transaction with attached branches. Returns undefined after a final refusal, or when the patience is over. */
  async decide(id: string, votes: Votes, nextBegin: string | undefined, complete: boolean, attached: number[]): Promise<TransactionAnswer | undefined> {
    const request = { ...buildCommit(id, votes, complete), attached };
    try {
      return (await this.#sendCommit(request, this.#patience, nextBegin)).transaction;
    } catch (error) {
      emitWarning(noDecision, throwIfOutcome(error));
      return undefined;
    }
  }

  /** Asks for the caller's decision about the attached branches of a part, for the `left` milliseconds until the deadline. */
  async awaitDecision(request: { transactionId: string; attached: number[] }, left: number): Promise<TransactionAnswer | undefined> {
    // The coordinator responds at the deadline. The margin lets that response arrive.
    const limits = { attempt: left + 1000, start: left, total: left, signal: AbortSignal.timeout(left + 1000) };
    try {
      return (await this.#coordinators.call("EnlistBranch", request, limits, { hasWork: true })).transaction;
    } catch (error) {
      if (error instanceof CallError && error.isOutcome && parseOutcome(error) instanceof AbortedError) {
        return { transactionId: request.transactionId, outcome: "OUTCOME_ROLLED_BACK" };
      }
      emitWarning(noDecision, error);
      return undefined;
    }
  }

  async #sendCommit(request: object, patience: number, nextBegin: string | undefined): Promise<Answer> {
    const [{ failures }, sentAt] = [this.#coordinators, performance.now()];
    const limits = { attempt: applyWait + responseMargin, start: patience, total: patience };
    // The next transaction would arrive expired, and returning it adds load.
    if (this.#lastCommitDuration >= maxAge) nextBegin = undefined;
    const answer = await this.#coordinators.call("CommitTransaction", request, limits, { nextBegin });
    this.#lastCommitDuration = performance.now() - sentAt;
    if (nextBegin && isBegun(answer.next)) this.#prefetcher.add(nextBegin, { answer: answer.next, sentAt, failures });
    return answer;
  }

  /** Rolls back, by votes if there are any. Returns the error if the coordinator knows of a heuristic outcome. */
  async rollBack(id: string, reason: string, votes: Vote[]): Promise<HeuristicError | undefined> {
    try {
      await (votes.length > 0
        ? this.#coordinators.call("CommitTransaction", { transactionId: id, votes, complete: true }, evidenceLimits)
        : this.#coordinators.call("RollbackTransaction", { transactionId: id, reason }, notifyLimits));
    } catch (error) {
      if (!(error instanceof CallError)) throw error;
      const outcome = error.isOutcome ? parseOutcome(error) : undefined;
      if (outcome instanceof HeuristicError) return outcome;
      if (!outcome) emitWarning(`the rollback of transaction ${id} is left to the coordinator's timeout`, error);
    }
    return undefined;
  }

  /** Passes the barrier of a branch, or announces calls with branch 0. Returns the outcome of the transaction if that is refused. */
  async awaitCommits(id: string, resource: string, branch: number, signal: AbortSignal): Promise<AbortedError | undefined> {
    const limits = { attempt: applyWait + responseMargin, start: this.#connectTimeout, total: this.#connectTimeout, signal };
    try {
      await this.#coordinators.call("AwaitCommits", { transactionId: id, ...(branch ? { branch } : { calls: true }) }, limits);
      return undefined;
    } catch (error) {
      return isolationError(id, resource, `${branch ? `a statement at ${resource}` : "a request"} was not sent`, error);
    }
  }

  /** Returns a lease with one snapshot for each resource, or throws the outcome of the transaction. `left` is in milliseconds. */
  async openSnapshots(id: string, resources: readonly string[], level: string, left: number): Promise<Answer> {
    const request = { resources, level, timeout: formatDuration(left) };
    try {
      return await this.#coordinators.call("OpenSnapshots", request, this.#chooseLimits("OpenSnapshots"));
    } catch (error) {
      throw isolationError(id, "", "its snapshots could not be opened", error);
    }
  }

  releaseSnapshots(lease: string | undefined): Promise<void> {
    return this.#coordinators.notify("ReleaseSnapshots", { lease }, notifyLimits.attempt);
  }

  /**
   * Reports whether a transaction that waits at a resource is the victim of a deadlock, until the signal is aborted.
   * Returns a refusal instead if the database has stopped responding.
   */
  async awaitDeadlock(describeWait: () => object, left: number, signal: AbortSignal): Promise<boolean | RefusedError> {
    const limits = { attempt: left + responseMargin, start: left, total: left, signal };
    do {
      try {
        await this.#coordinators.call("AwaitDeadlock", () => ({ wait: describeWait() }), limits, { hasWork: true });
        return !signal.aborted;
      } catch (error) {
        if (error instanceof CallError && error.metadata.outage === "true") return !signal.aborted && refusedError(error);
        // Without an answer, the timeout ends a deadlock.
      }
    } while (await sleepUnlessAborted(refusalPause, signal));
    return false;
  }
}

function buildCommit(transactionId: string, votes: Votes, complete: boolean): object {
  return { transactionId, votes, wait: formatDuration(applyWait), complete: complete || undefined };
}

/** Returns a failure that leaves the outcome open, and throws the outcome that any other one tells. */
export function throwIfOutcome(error: unknown): CallError {
  if (!(error instanceof CallError)) throw error;
  if (error.isOutcome) throw parseOutcome(error);
  return error;
}

function parseOutcome({ message, reason, metadata, cause }: CallError): HeuristicError | AbortedError {
  const id = metadata.transaction_id ?? "";
  if (reason === "HEURISTIC_OUTCOME") return new HeuristicError(message, { id, cause, outcome: metadata.outcome ?? "" });
  return new AbortedError(message, {
    id, reason, cause, retryable: metadata.retryable === "true", resource: metadata.resource ?? "",
    sqlstate: metadata.sqlstate ?? "",
  });
}

export function refusedError(failure: CallError, more = ""): RefusedError {
  const text = failure.message.replace(/\.$/, "") + (failure.reason ? "" : "; nothing was changed");
  return new RefusedError(text + more, { reason: failure.reason, retryable: !failure.isFinal, cause: failure.cause });
}

function isolationError(id: string, resource: string, effect: string, error: unknown): AbortedError {
  if (!(error instanceof CallError)) throw error;
  const { message, reason, metadata, isFinal, cause } = error;
  const isConflict = isolationRefusals.includes(reason);
  return new AbortedError(`transaction ${id} was rolled back: ${effect}: ${message}`, {
    id, reason, cause, resource: metadata.resource ?? resource, sqlstate: isConflict ? "40001" : "", retryable: isConflict || !isFinal,
  });
}

function inDoubtError(id: string, why: string, reason: string, failure?: CallError): InDoubtError {
  const text = `the outcome of transaction ${id} is unknown, and it may have committed: ${why}`;
  return new InDoubtError(text, { id, reason, cause: failure?.cause });
}

/** Returns the error for a transaction that has ended, and is not committed. */
function outcomeError(id: string, outcome: string, { reason, cause = "", sqlstate = "", resource = "" }: TransactionAnswer): Error {
  if (outcome !== "ROLLED_BACK") {
    return new HeuristicError(`transaction ${id}: ${reason ?? outcome}; the databases may disagree`, { id, outcome });
  }
  return new AbortedError(`transaction ${id} was rolled back: ${reason ?? cause}; none of its changes remain`, {
    id, reason: cause, sqlstate, resource, retryable: isRetryable(cause, sqlstate),
  });
}
