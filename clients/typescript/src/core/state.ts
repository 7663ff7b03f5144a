import {
  abortedBy, AbortedError, emitWarning, findServerError, HeuristicError, LockLostError, nameOf, RefusedError, sqlstate,
} from "../base/errors.js";
import { formatDuration, onSettled } from "../base/time.js";
import { DatabaseErrors } from "../transport/failures.js";
import type { Service } from "../transport/service.js";
import type { HeldBranches } from "./attached.js";
import type { Barrier } from "./barrier.js";
import type { Scope } from "./context.js";
import type { Delegate, Driver } from "./driver.js";
import { needsSnapshots } from "./isolation.js";
import type { GlobalIsolation } from "./isolation.js";
import type { LockLease } from "./lock.js";
import type { Registry } from "./registry.js";
import type { PoolGate } from "./pool-gate.js";
import { Snapshots } from "./snapshots.js";

// How long a statement runs before the coordinator looks for a deadlock, in milliseconds.
const deadlockCheckDelay = 200;
// The time before each check of a database whose pool lends no connection, in milliseconds.
const outageCheckInterval = 1000;
// Libraries send these statements after an error. The rollback of the branch includes their effect.
const rollbackStatement = /^\s*(?:ROLLBACK|RELEASE)\b[^;]*(?:;\s*)?$/i;

/**
 * The kind of a statement that may wait. The coordinator avoids a "before prepare" statement as the victim of a deadlock. A
 * "prepare" statement is never cancelled for a deadlock.
 */
type Step = "work" | "before prepare" | "prepare";

/** What the branches of a transaction have in common. */
export interface Settings {
  readonly label: string;
  /** In milliseconds from now. */
  readonly timeout: number;
  readonly isolation: string | undefined;
  /** The test mode does not apply these two settings. */
  readonly globalIsolation: GlobalIsolation;
  readonly readOnly?: boolean;
  readonly locks: readonly LockLease[];
  /** A retry may follow this run. In a part, the caller decides that. */
  readonly canRetry?: boolean;
  readonly registry: Registry;
  /** Runs a function in a separate transaction of the same client. */
  readonly runSeparately: <T>(resource: string, work: () => Promise<T>, isolation: string | undefined) => Promise<T>;
  readonly driver: Driver<State>;
  readonly poolGate: PoolGate;
  readonly heldBranches: HeldBranches;
  /** The client's resources at which the coordinator could not grant a commit. Their branches do not become delegates. */
  readonly resourcesWithoutGrant: Set<string>;
  /** The resources that the transaction has named. */
  readonly resources?: readonly string[];
  /** All branches commit plainly. */
  readonly isTest: boolean;
  /** The id of the caller's transaction, if this process only takes part. */
  readonly partOf?: string;
}

/**
 * Whether a transaction takes work, and why not.
 *
 *     open ── the function ends ──▶ preparing ── the commit is asked for ──▶ sealed
 *
 * It can fail in the first two phases. The first failure counts, unless a later one is heuristic.
 */
export class State {
  /** It is "" until the coordinator has begun the transaction. */
  id: string;
  readonly isPart: boolean;
  readonly isTest: boolean;
  readonly registry: Registry;
  /** The requests to other services that have no response yet. */
  pendingCalls = 0;
  /** Counts the finished requests for the barriers. In a part it starts at 1, for the caller's work. */
  foreignWork: number;
  /** A service's error response has failed the transaction. */
  isCallFailure = false;
  readonly isolation: string | undefined;
  /** The transaction is read committed across databases. */
  readonly isIsolated: boolean;
  readonly snapshots: Snapshots | undefined;
  readonly barriers: Barrier[] = [];
  /** The sessions that the coordinator cannot find by a tag. */
  readonly sessions: { resource: string; session: string; joinedAt: number }[] = [];
  /** The branch that commits with a marker if the transaction has an id. */
  delegate: Delegate | undefined;
  /** No branch has written, so no reader's locks need to survive a crash. Only `chooseDelegate` finds that out. */
  hasOnlyReaders = false;
  /** A retry must begin at the coordinator. */
  needsCoordinator = false;
  readonly locks: readonly LockLease[];
  readonly scope: Scope = { running: true, startedAt: performance.now(), lent: new Map() };
  phase: "open" | "preparing" | "sealed" = "open";
  failure: Error | undefined;
  readonly databaseErrors = new DatabaseErrors();
  /** The failure came from outside the function, so it is the outcome even if the function throws another error. */
  overridesThrown = false;
  /**
   * The failure has kept a statement of the program from running. That statement and the code after it may have been cleanup,
   * such as the release of a user lock. So no pool gets its connection back.
   */
  mayHaveSkippedCleanup = false;
  readonly #service: Service;
  readonly #deadline: number;
  readonly #timer: NodeJS.Timeout;
  readonly #onFailure: (failure: Error) => void;
  readonly #racing = new Set<() => void>();
  readonly #onLockLoss = (error: LockLostError) => this.#interruptWork(this.#copyError(error));

  constructor(service: Service, readonly settings: Settings, onFailure: (failure: Error) => void) {
    const { timeout, isolation, locks, resources = [], readOnly = false } = settings;
    const level = settings.isTest ? "none" : settings.globalIsolation;
    this.id = settings.partOf ?? "";
    this.isPart = settings.partOf !== undefined;
    this.foreignWork = Number(this.isPart);
    this.isTest = settings.isTest;
    this.registry = settings.registry;
    this.isIsolated = level === "read committed";
    this.snapshots = needsSnapshots(level) ? new Snapshots(service, this, level, resources, readOnly) : undefined;
    // A reader's snapshots are already a prefix of the serial order, so it needs no predicate locks.
    this.isolation = readOnly ? "repeatable read" : isolation;
    this.locks = locks;
    this.#service = service;
    this.#onFailure = onFailure;
    this.#deadline = performance.now() + timeout;
    this.#timer = setTimeout(() => this.#failAtTimeout(), timeout).unref();
    for (const lock of locks) lock.listeners.add(this.#onLockLoss);
  }

  /** Returns the milliseconds until the timeout, at least 1. */
  left(): number {
    return Math.max(Math.ceil(this.#deadline - performance.now()), 1);
  }

  /** After this, only the coordinator can fail the transaction. */
  seal(): void {
    this.phase = "sealed";
    this.snapshots?.release();
    clearTimeout(this.#timer);
    for (const lock of this.locks) lock.listeners.delete(this.#onLockLoss);
  }

  /** Fails the transaction after its timeout. The timer comes too late if the program has blocked the event loop. */
  expireIfLate(): void {
    if (performance.now() >= this.#deadline) this.#failAtTimeout();
  }

  /** Throws if the transaction has failed. */
  check(): void {
    for (const { lost } of this.locks) if (lost) this.#onLockLoss(lost);
    const failure = this.copyFailure();
    if (failure) throw failure;
  }

  /** Returns the failure as a new object, because libraries change the errors that they get. */
  copyFailure(): Error | undefined {
    return this.failure && this.#copyError(this.failure);
  }

  /** Returns the error for work of the program if the transaction has failed. The caller must not run that work. */
  refuseIfFailed(statement = ""): Error | undefined {
    if (this.failure) this.recordSkipped(statement);
    return this.copyFailure();
  }

  /** Records that work of the program has not run because of an earlier error. */
  recordSkipped(statement = ""): void {
    this.mayHaveSkippedCleanup ||= !rollbackStatement.test(statement);
  }

  /** Returns why a new statement cannot run, or undefined if it can. */
  refuseNewWork(statement: string | undefined): Error | undefined {
    if (this.phase === "preparing") {
      // The work is not complete, so the rest must not commit.
      this.failAt("", new Error("a statement came after the end of the function; await all work within it"));
    }
    if (this.failure || this.phase === "open") return this.refuseIfFailed(statement);
    const refusal = new RefusedError(
      `${nameOf(this.id)} has ended, so the statement was not sent; await all work within its function`,
      { id: this.id },
    );
    emitWarning("a statement came too late", refusal);
    return refusal;
  }

  /** Fails the transaction, and returns the failure that counts. */
  fail(error: Error): Error {
    // A process that was paused may see a closed session before its timer.
    return performance.now() < this.#deadline ? this.#recordFailure(error) : this.#failAtTimeout();
  }

  /** Records a database's error for the failure report. After a failure, further errors are only consequences. */
  recordError(resource: string, error: unknown): void {
    if (!this.failure) this.databaseErrors.record(resource, error);
  }

  failAt(resource: string, cause: unknown): Error {
    if (resource && findServerError(cause)) this.recordError(resource, cause);
    if (sqlstate(cause) === this.settings.driver.sqlstates.endedInBlock) return this.failHeuristically(resource, cause);
    const error = abortedBy(this.id, resource, cause);
    return error instanceof LockLostError ? this.#interruptWork(error) : this.fail(error);
  }

  /** Fails the transaction with advice, which is its outcome even if a library wraps the error of the statement. */
  failWithAdvice(advice: string): Error {
    return this.#interruptWork(new TypeError(advice));
  }

  /** Fails the transaction for an expression, such as lastval(), whose value another statement has replaced. */
  failByReplacedValue(resource: string, expression: string): Error {
    return this.failWithAdvice(
      `${expression} at ${resource} would return the result of another statement, because gavel and all work of the transaction share ` +
        "one connection; take the value from its statement's result, or read it directly after that statement and without concurrent work",
    );
  }

  /** Fails the transaction to end a cycle of waits for pools. */
  failInPoolDeadlock(resource: string, reason: string): void {
    this.#interruptWork(new AbortedError(`${nameOf(this.id)} was rolled back: ${reason}; none of its changes remain`, {
      id: this.id, resource, reason: "ROLLED_BACK_BY_CLIENT", retryable: true, sqlstate: "40P01",
    }));
  }

  /** Fails the transaction for work that its branch could do only with a name from the coordinator. */
  failWithoutName(what: string): Error {
    this.needsCoordinator = true;
    return this.#interruptWork(new AbortedError(
      `the transaction began while no coordinator was available, so it cannot ${what}; none of its changes remain, so retry it`,
      { id: "", reason: "ROLLED_BACK_BY_CLIENT", retryable: true, sqlstate: "08001" },
    ));
  }

  /** A TypeError stays what it is: the program is wrong. */
  failCall(resource: string, cause: unknown): Error {
    if (cause instanceof TypeError) return this.fail(cause);
    const failure = this.failAt(resource, cause);
    return cause instanceof RefusedError ? cause : failure;
  }

  failHeuristically(resource: string, cause: unknown, advice = ""): Error {
    const error = new HeuristicError(
      `a statement has ended the work at ${resource} before the end of the transaction: what was committed there ` +
        `remains, and the rest of ${nameOf(this.id)} was rolled back${advice && `; ${advice}`}`,
      { id: this.id, cause, outcome: "HEURISTIC_HAZARD" },
    );
    this.#recordFailure(error);
    this.overridesThrown = true;
    return (this.failure = error);
  }

  /** Waits for a promise, and throws as soon as the transaction fails. */
  race<T>(promise: Promise<T>): Promise<T> {
    return new Promise<T | undefined>((resolve, reject) => {
      const stop = () => resolve(undefined);
      this.#racing.add(stop);
      onSettled(promise, () => this.#racing.delete(stop)).then(resolve, reject);
      if (this.failure) queueMicrotask(stop);
    }).then((result) => {
      this.check();
      return result as T;
    });
  }

  /** Waits for a statement. If that takes long, the coordinator may name the transaction as the victim of a deadlock. */
  watch<T>(resource: string, statement: Promise<T>, step: Step = "work"): Promise<T> {
    let waiting: AbortController | undefined;
    const timer = setTimeout(() => {
      // The database finds the deadlocks of a transaction that has no other branch.
      if (!this.id) return;
      waiting = new AbortController();
      void this.#awaitDeadlock(resource, step, waiting.signal);
    }, deadlockCheckDelay).unref();
    return onSettled(statement, () => {
      clearTimeout(timer);
      waiting?.abort();
    });
  }

  /** Is `race` for the connection of a pool. During a long wait it repeats a check, whose error fails the transaction. */
  watchPool<T>(resource: string, connection: Promise<T>, check: () => Promise<void>): Promise<T> {
    let isWaiting = true;
    const timer: NodeJS.Timeout = setTimeout(() => {
      check().then(
        () => isWaiting && timer.refresh(),
        (error: unknown) => isWaiting && this.#interruptWork(abortedBy(this.id, resource, error)),
      );
    }, outageCheckInterval).unref();
    return onSettled(this.race(connection), () => {
      isWaiting = false;
      clearTimeout(timer);
    });
  }

  /** Passes the barrier of a branch, or fails the transaction and throws. */
  async awaitCommits(resource: string, branch: number): Promise<void> {
    this.check();
    const waiting = new AbortController();
    try {
      const refusal = await this.race(this.#service.awaitCommits(this.id, resource, branch, waiting.signal));
      if (refusal) throw performance.now() < this.#deadline ? this.#interruptWork(refusal) : this.#failAtTimeout();
    } catch (error) {
      waiting.abort();
      throw error;
    }
  }

  async #awaitDeadlock(resource: string, step: Step, signal: AbortSignal): Promise<void> {
    const describeWait = () => {
      const sessions = this.sessions.map(({ joinedAt, ...session }) => ({ ...session, age: formatDuration(performance.now() - joinedAt) }));
      return { transactionId: this.id, resource, ...(sessions.length > 0 && { sessions }), ...(step !== "work" && { ending: true }) };
    };
    const result = await this.#service.awaitDeadlock(describeWait, this.left(), signal);
    if (result instanceof Error) this.#interruptWork(abortedBy(this.id, resource, result));
    if (result !== true || step === "prepare") return;
    const deadlock = step === "work" ? "a deadlock over several databases" : "a deadlock, probably with the lock of a backup";
    this.#interruptWork(new AbortedError(
      `${nameOf(this.id)} was rolled back to end ${deadlock}, while it waited at ${resource}; none of its changes remain`,
      { id: this.id, resource, reason: "ROLLED_BACK_BY_CLIENT", sqlstate: "40P01", retryable: true },
    ));
  }

  #failAtTimeout(): Error {
    const advice = this.scope.poolUser && this.settings.poolGate.explainTimeout(this.scope.poolUser);
    return this.#interruptWork(new AbortedError(
      `${nameOf(this.id)} was rolled back at its timeout of ${String(Math.round(this.settings.timeout))} ms; none of its ` +
        `changes remain${advice ? `; ${advice}` : ""}`,
      { id: this.id, reason: "TRANSACTION_EXPIRED" },
    ));
  }

  #interruptWork(error: Error): Error {
    this.overridesThrown ||= !this.failure;
    return this.#recordFailure(error);
  }

  #recordFailure(error: Error): Error {
    if (this.failure || this.phase === "sealed") return this.failure ?? error;
    this.failure = error;
    for (const stop of this.#racing) stop();
    this.snapshots?.release();
    this.#onFailure(error);
    return error;
  }

  #copyError(error: Error): Error {
    const about = { ...(error as object), id: this.id, cause: error.cause };
    if (error instanceof HeuristicError) return new HeuristicError(error.message, { ...about, outcome: error.outcome });
    if (error instanceof LockLostError) return new LockLostError(error.message, about);
    return error instanceof AbortedError ? new AbortedError(error.message, about) : new TypeError(error.message);
  }
}
