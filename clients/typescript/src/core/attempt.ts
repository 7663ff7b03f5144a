import { randomUUID } from "node:crypto";
import { debuglog } from "node:util";

import {
  abortedBy, AbortedError, CommittedError, describeError, emitWarning, findServerError, GavelError, HeuristicError, nameOf,
  reclassifyError, recordRollbackCause, retryable, sqlstate,
} from "../base/errors.js";
import { repairPatches } from "../base/patch.js";
import { formatDuration } from "../base/time.js";
import type { Answer, BranchAnswer, Grant } from "../transport/api.js";
import { describeFailure } from "../transport/failures.js";
import type { Begun } from "../transport/prefetch.js";
import { maxBranches } from "../transport/service.js";
import type { Service, Vote, Votes } from "../transport/service.js";
import { commitAttached } from "./attached.js";
import type { Attached } from "./attached.js";
import { currentContext, runWith } from "./context.js";
import type { Block, Router } from "./context.js";
import { chooseDelegate } from "./delegate.js";
import type { Branch, Delegate } from "./driver.js";
import { warnOfLocalLevel } from "./isolation.js";
import type { Admit, Lease, Outcome } from "./lease.js";
import type { PoolUser } from "./pool-gate.js";
import type { Snapshots } from "./snapshots.js";
import { State } from "./state.js";
import type { Settings } from "./state.js";

// How long after its deadline a part still asks for the outcome, in milliseconds.
const outcomePatience = 60_000;
// How long the function of a failed transaction keeps the connections of pools, in milliseconds.
const unwindTimeout = 250;
const failedAtBegin = "the transaction failed while it began";
const debug = debuglog("gavel");

/**
 * One run of a transaction's function, until the outcome. A run that starts without the coordinator ends with a plain
 * COMMIT, unless a second branch promotes it to a global transaction. A part is the run of a called service: it only votes.
 *
 * A run with a delegate gets the grant before it is sealed. Until then, any failure is a proven rollback.
 */
export class Attempt {
  readonly state: State;
  /** Receives the id after a promotion, and the resources that have yet to apply the commit. */
  onChange: ((changes: { id: string } | { pending: string[] }) => void) | undefined;
  /** The inner transactions that have not ended. */
  readonly openBlocks = new Set<Block>();
  /** Why no further resource can join, if that is so. */
  joinRefusal: string | undefined;
  /** The function has been called. */
  hasStarted = false;
  /** The hooks of inner transactions. They run at the outcome, after the hooks of the branches. */
  readonly hooks: ((outcome: Outcome) => unknown)[] = [];
  // The result of each join, and the source that was registered at that time.
  readonly #handles = new Map<string, { source: unknown; registered: unknown; handle: Promise<unknown> }>();
  // Each request is a new part, so the branches of a repeated request have no vote.
  readonly #part: string | undefined;
  readonly #remoteVotes: Vote[] = [];
  #hasCalls = false;
  readonly #service: Service;
  #nextBegin: string | undefined;
  #promotion: Promise<void> | undefined;
  // The request for the name of a lone branch, and its result. The id stays "" until a promotion.
  #reserving: Promise<void> | undefined;
  #reservation: Begun | undefined;
  readonly #enlisted = new Map<string, BranchAnswer>();
  readonly #joined = new Map<string, Branch>();
  // Resources that wait for a connection.
  readonly #joining = new Set<string>();
  // The errors of pools that gave no connection.
  readonly #poolErrors = new Map<string, unknown>();
  readonly #poolUser: PoolUser;
  // Resources at which the program prepares the work.
  readonly #manual = new Set<string>();
  #mustReserveSlots = false;
  // The number of the delegate's branch, from the request for the grant on.
  #delegateNumber: number | undefined;
  #grant: Grant | undefined;
  #unwindTimer: NodeJS.Timeout | undefined;

  constructor(service: Service, begun: Begun | undefined, readonly settings: Settings) {
    this.#service = service;
    this.#part = settings.partOf && randomUUID();
    this.#nextBegin = begun?.nextBegin;
    this.#poolUser = {
      // A separate transaction must not wait for the transaction around it.
      names: currentContext().outermost?.running ? [] : (settings.resources ?? []),
      outer: currentContext().scopes.find(({ running }) => running)?.poolUser,
      requests: [],
      onDeadlock: (resource, reason) => this.state.failInPoolDeadlock(resource, reason),
    };
    this.state = new State(service, settings, (error) => this.#handleFailure(error));
    this.state.scope.poolUser = this.#poolUser;
    if (begun) this.#recordBranches(begun.answer);
  }

  /** Runs the function, and ends the transaction. */
  async run<T>(ambient: Router, work: () => Promise<T>): Promise<T> {
    const { state } = this;
    let result: T;
    try {
      result = await this.#runWork(ambient, work);
      await this.#prepareBranches();
    } catch (error) {
      const outcome = await this.#rollBack(error);
      this.#logOutcome(outcome instanceof HeuristicError && outcome.id === state.id ? "heuristic" : "rolled_back");
      throw outcome === state.failure ? await this.withLibraryClass(outcome) : outcome;
    }
    try {
      if (state.id) {
        const pending = await this.#commitGlobally();
        this.onChange?.({ pending });
      } else {
        await this.#commitPlainly();
      }
    } catch (error) {
      this.#logOutcome(error instanceof HeuristicError ? "heuristic" : outcomeAfter(error).kind.replace(" ", "_"));
      await this.#endBranches(outcomeAfter(error));
      throw await this.withLibraryClass(error);
    }
    this.#logOutcome("committed");
    await this.#endBranches({ kind: "committed" });
    return result;
  }

  /** Runs the function as a part of a caller's transaction, and prepares its work. After a failure, all votes are No. */
  async runPart(ambient: Router, work: () => Promise<void>): Promise<{ votes: Vote[]; failure?: Error }> {
    try {
      await this.#runWork(ambient, work).then(() => this.#prepareBranches());
    } catch (error) {
      const failure = this.state.failAt("", error);
      await this.#abandonWork(failure);
      this.#reportFailure(failure);
      // Only the SQLSTATE of a vote makes the caller retry, and a refused branch has no number.
      const isTransient = failure instanceof AbortedError && failure.retryable && !failure.sqlstate;
      const code = isTransient ? "40001" : sqlstate(failure);
      const veto = { vote: "VOTE_NO", reason: describeError(failure.cause ?? failure), sqlstate: code } as const;
      const votes = [...this.#enlisted.values()].map(({ branch, resource }) => {
        const evidence = this.#joined.get(resource)?.evidence;
        return { branch, ...veto, ...(evidence && { evidence }) };
      });
      if (isTransient && votes.length === 0) votes.push({ branch: maxBranches, ...veto });
      return { votes, failure };
    }
    const branches = [...this.#joined.values()];
    await Promise.all(branches.filter(({ isAttached }) => !isAttached).map((branch) => branch.release({ kind: "unknown", error: undefined })));
    const hasHooks = this.hooks.length > 0 || branches.some(({ lease }) => lease.hasHooks?.());
    this.#holdAttached().then(() => (hasHooks ? this.#runHooksAtOutcome() : undefined))
      .catch((error: unknown) => emitWarning("the hooks of a called service did not complete", error));
    return { votes: this.#collectVotes() };
  }

  /** Rolls back the transaction of a test. Throws if the test has committed some of its work. */
  async discard(): Promise<void> {
    await this.#abandonWork(this.state.failAt("", new Error("the test has ended")));
    if (this.state.failure instanceof HeuristicError) throw this.state.failure;
  }

  /** Gets the transaction ready for a request to another service. */
  async announceCall(): Promise<void> {
    const { state } = this;
    if (state.locks.length > 0) {
      throw new TypeError("a called service cannot check the token of a lock; make the request inside gavel.detached");
    }
    if (state.snapshots) {
      throw new TypeError(`globalIsolation "${state.snapshots.level}" cannot include a service; make the request inside gavel.detached`);
    }
    if (!state.id) await state.race((this.#promotion ??= this.#promoteTransaction()));
    // The barrier of branch 0 makes the coordinator reject the votes of a service that uses no barriers.
    if (state.isIsolated && !this.#hasCalls) await state.awaitCommits("", 0);
    this.#hasCalls = true;
  }

  addRemoteVotes(votes: Vote[]): void {
    this.checkOpen();
    const branches = [...this.#enlisted.values(), ...this.#remoteVotes, ...votes].map(({ branch }) => branch);
    if (new Set(branches).size < branches.length) throw new Error("a branch has two votes; do not cache or copy responses");
    this.#remoteVotes.push(...votes);
  }

  /** Returns the error of a statement that has failed its branch. The program may have caught that error. */
  statementError(): Error | undefined {
    return [...this.#joined.values()].find((branch) => branch.statementError)?.statementError;
  }

  /** Gives a rollback that a database has caused the class that the library's own commit would throw. */
  async withLibraryClass(error: unknown): Promise<unknown> {
    if (!(error instanceof AbortedError) || error.constructor !== AbortedError) return error;
    const [lease, cause] = [this.#joined.get(error.resource)?.lease, findServerError(error)];
    if (lease && cause) reclassifyError(error, (await lease.wrapError?.(cause)) ?? cause);
    return error;
  }

  /** Reports whether a resource is registered, and no other connection has joined in place of its pool. */
  canJoinImplicitly(resource: string): boolean {
    const source = this.state.registry.sources.get(resource);
    return source !== undefined && (this.#handles.get(resource)?.source ?? source) === source;
  }

  /** Returns the library's object for the work at a resource. */
  join(resource: string, source: unknown = this.state.registry.sources.get(resource)): Promise<unknown> {
    const earlier = this.#handles.get(resource);
    const { id, phase, registry } = this.state;
    const registered = registry.sources.get(resource);
    if (this.state.failure) this.state.recordSkipped();
    if (earlier && phase === "open") {
      if (earlier.source === source) return this.state.race(earlier.handle);
      if (earlier.registered && earlier.registered !== registered) {
        const text = `${nameOf(id)} was rolled back: the pool of ${resource} was replaced after it had joined; none of its changes remain`;
        return Promise.reject(this.state.fail(new AbortedError(text, { id, resource, reason: "ROLLED_BACK_BY_CLIENT", retryable: true })));
      }
    }
    const handle = this.#joinSource(resource, source);
    if (!earlier) {
      this.#handles.set(resource, { source, registered, handle });
      handle.catch(() => this.#handles.delete(resource));
    }
    return handle;
  }

  async #joinSource(resource: string, source: unknown): Promise<unknown> {
    // After a failure the client is guarded first: a program that does not wait for join goes on with it.
    if (this.state.phase !== "open") this.checkOpen();
    let acquired: Lease | Promise<Lease>;
    try {
      if (this.#joined.has(resource) || this.#joining.has(resource)) {
        throw new TypeError(`a connection to ${resource} has joined already`);
      }
      if (this.joinRefusal) throw new TypeError(this.joinRefusal);
      if (this.state.snapshots?.resources.includes(resource) === false) {
        throw new TypeError(`globalIsolation has no snapshot of ${resource}; name it in the outermost gavel.transaction`);
      }
      if (source === undefined) throw new TypeError(`${resource} is not registered; pass its pool to gavel.register or to join`);
      const acquire = () => this.settings.driver.leaseConnection(source, this, (...pool) => this.#awaitAdmission(resource, ...pool));
      acquired = runWith({ isAcquiring: true }, acquire);
    } catch (error) {
      // A program that does not wait for join goes on with the connection, outside the transaction.
      throw this.state.failCall(resource, error);
    }
    const branch = acquired instanceof Promise ? await this.#awaitLease(resource, acquired) : this.#addBranch(resource, acquired);
    await branch.begin(() => this.#nameBranch(branch));
    try {
      return await branch.lease.open(branch.handle(), (error) => this.state.failAt(resource, error));
    } catch (error) {
      throw this.state.failCall(resource, error);
    }
  }

  /** Returns the branch of a connection that has joined. */
  joined(resource: string): Branch {
    const branch = this.#joined.get(resource);
    if (!branch) throw new TypeError(`no connection to ${resource} has joined; await tx.join first`);
    return branch;
  }

  /** Returns a branch that the program begins and prepares on its own connection. */
  async manualBranch(resource: string): Promise<BranchAnswer> {
    this.checkOpen();
    if (this.state.isPart || this.state.isTest) {
      throw new TypeError("a called service and the test mode cannot use statement lists; use tx.join");
    }
    if (this.state.locks.length > 0) {
      throw new TypeError("the token of a lock is checked only on a connection that joins; use tx.join");
    }
    if (this.state.isIsolated || this.state.snapshots) {
      throw new TypeError('globalIsolation must see every statement; use tx.join, or pass globalIsolation: "none"');
    }
    const branch = await this.#enlistResource(resource);
    this.#manual.add(resource);
    return branch;
  }

  /** Waits until the servers can hold the prepared branches, if the coordinator wants to be asked. */
  async awaitSlots(resources: string[]): Promise<void> {
    const writing = resources.filter((resource) => !this.#enlisted.get(resource)?.readOnly);
    if (!this.#mustReserveSlots || this.settings.readOnly || writing.length === 0) return;
    await this.state.race(
      this.#service.call("EnlistBranch", { transactionId: this.state.id, part: this.#part, resources: writing, preparing: true }),
    );
  }

  /** Gets what a new branch needs from the coordinator, if it needs anything. */
  #nameBranch(branch: Branch): Promise<unknown> | undefined {
    if (this.state.isTest || this.#enlisted.has(branch.resource)) return undefined;
    const isAlone = !this.state.id && !this.#promotion && this.#joined.size <= 1;
    if (!isAlone) return this.#enlistResource(branch.resource);
    return branch.needsName && !branch.mayDelegate ? (this.#reserving = this.#reserveName(branch)) : undefined;
  }

  async #reserveName(branch: Branch): Promise<void> {
    const { label, timeout } = this.settings;
    this.#reservation = await this.#service.reserve({ resources: [branch.resource], label, timeout });
    if (this.state.failure) this.#endReservation(failedAtBegin);
    if (!this.#reservation) return;
    const answer = this.#reservation.answer.branches?.find(({ resource }) => resource === branch.resource);
    if (!answer) throw new TypeError(`the coordinator did not return a branch at ${branch.resource}`);
    branch.assign(answer);
  }

  /** Takes no reason after a commit. */
  #endReservation(rollbackReason?: string): void {
    if (this.#reservation) this.#service.endReservation(this.#reservation, rollbackReason);
    this.#reservation = undefined;
  }

  /** Throws if the transaction takes no more work. */
  checkOpen(): void {
    if (this.state.phase !== "open") {
      const late = new TypeError(
        "the transaction has ended: await all its calls before the end of its function, or start them inside gavel.detached",
      );
      this.state.fail(late);
      throw late;
    }
    if (this.state.failure) this.state.recordSkipped();
    this.state.check();
  }

  /**
   * Rolls the branches back at once. Only the end of the function shows whether it has cleanup for their sessions, so the
   * connections go back then. If the function continues for long, the connections are closed instead.
   */
  #handleFailure(error: Error): void {
    this.settings.poolGate.leave(this.#poolUser);
    for (const branch of this.#joined.values()) void branch.finish();
    const release = () => {
      // A client that the program has lent stays guarded until the function ends.
      for (const branch of this.#joined.values()) if (!branch.lease.isLent) void branch.release({ kind: "rolled back", error });
    };
    if (this.state.phase !== "open") {
      release();
      return;
    }
    this.#unwindTimer = setTimeout(() => {
      this.state.recordSkipped();
      release();
    }, unwindTimeout).unref();
  }

  #addBranch(resource: string, lease: Lease): Branch {
    const branch = this.settings.driver.createBranch(resource, lease, this.state);
    this.#joined.set(resource, branch);
    if (this.#joined.size > 1 && this.settings.isolation === "serializable" && this.settings.globalIsolation === "none") warnOfLocalLevel();
    const answer = this.#enlisted.get(resource);
    if (answer) branch.assign(answer);
    // The test mode has no snapshots that could make the branch read-only.
    if (this.state.isTest && this.settings.readOnly) branch.assign({ branch: 0, resource, preparedName: "gavel_test", readOnly: true });
    return branch;
  }

  async #awaitAdmission(resource: string, ...[pool, size = 0]: Parameters<Admit>): Promise<void> {
    this.state.check();
    await this.settings.poolGate.request(this.#poolUser, resource, pool, size, this.state.left());
    this.state.check();
  }

  /** The timeout ends the wait for an exhausted pool. After an error of the pool, another one may join in its place. */
  async #awaitLease(resource: string, acquired: Promise<Lease>): Promise<Branch> {
    this.#joining.add(resource);
    try {
      const lease = await this.state.watchPool(resource, acquired, () => {
        const size = this.#poolUser.requests.find((request) => request.resource === resource)?.pool.size ?? 0;
        this.settings.heldBranches.relievePool(resource, size, this.state.id);
        return this.#checkOutage(resource);
      });
      this.settings.poolGate.connect(this.#poolUser, resource);
      this.checkOpen();
      return this.#addBranch(resource, lease);
    } catch (error) {
      this.settings.poolGate.leave(this.#poolUser, resource);
      void acquired.then(
        (lease) => this.settings.driver.createBranch(resource, lease, this.state).release({ kind: "rolled back", error }),
        () => undefined, // It is the same error, or it came after the failure.
      );
      this.#poolErrors.set(resource, error);
      // The transaction's timeout is also the timeout of the pool.
      if (error instanceof AbortedError && error.reason === "TRANSACTION_EXPIRED") this.state.databaseErrors.record(resource, error);
      else if (!(error instanceof TypeError)) this.state.recordError(resource, error);
      throw error instanceof TypeError ? this.state.failCall(resource, error) : error;
    } finally {
      this.#joining.delete(resource);
    }
  }

  async #runWork<T>(ambient: Router, work: () => Promise<T>): Promise<T> {
    const { state } = this;
    const scopes = [state.scope, ...currentContext().scopes.filter((scope) => scope.running)];
    const outer = currentContext().outermost;
    const outermost = outer?.running ? outer : state.scope;
    try {
      const cleared = { blocks: undefined, borrowers: undefined, inner: undefined, sender: undefined, isAcquiring: false };
      return await runWith({ outermost, scopes, ambient, ...cleared }, async () => {
        if (state.snapshots) await this.#joinRegistered(state.snapshots);
        this.hasStarted = true;
        const result = await work();
        for (const { lease } of this.#joined.values()) if (lease.beforeCommit && !state.failure) await lease.beforeCommit();
        return result;
      });
    } finally {
      if (repairPatches()) {
        emitWarning("a library's method was replaced during a transaction, so statements may have run outside it", "restore spies afterwards");
      }
      state.scope.running = false;
      state.scope.poolUser = undefined;
      state.phase = "preparing";
      this.settings.poolGate.leave(this.#poolUser);
    }
  }

  /** Begins the branches of all named and registered resources on their snapshots. */
  async #joinRegistered(snapshots: Snapshots): Promise<void> {
    const { state } = this;
    const registered = snapshots.resources.filter((resource) => state.registry.sources.has(resource));
    // The snapshots must follow the wait for the lock's earlier holders at every database.
    if (state.locks.length > 0 && registered.length < snapshots.resources.length) {
      throw new TypeError(`under a lock, globalIsolation "${snapshots.level}" needs gavel.register for all its databases`);
    }
    await snapshots.joinAll(registered, (resource) => this.join(resource));
  }

  /** Prepares all branches, or throws the failure of the transaction. */
  async #prepareBranches(): Promise<void> {
    const { state } = this;
    for (const resource of this.#joining) {
      state.fail(new TypeError(`the function has ended before the join at ${resource}: await tx.join`));
    }
    if (this.openBlocks.size > 0 || state.pendingCalls > 0) {
      state.fail(new TypeError("the function has ended before an inner transaction or a request: await all work within it"));
    }
    if (this.#hasCalls && this.#manual.size > 0) {
      state.fail(new TypeError("a transaction that calls a service cannot use statement lists; use tx.join"));
    }
    for (const [resource, error] of this.#poolErrors) {
      if (!this.#joined.has(resource)) state.failAt(resource, error);
    }
    const branches = [...this.#joined.values()];
    if (this.#reserving) await branches[0]?.drain();
    if (this.#reservation && !state.failure && branches[0]?.needsTwoPhases) this.#promotion ??= this.#promoteTransaction();
    if (this.#promotion) await state.race(this.#promotion).catch((error: unknown) => state.failAt("", error));
    for (const branch of branches) await branch.drain();
    const fail = (branch: Branch, error: unknown) => {
      this.#recordCommitError(branch, error);
      state.failAt(branch.resource, error);
    };
    if (state.id && !state.failure) await chooseDelegate(state, branches, this.#hasCalls || this.#manual.size > 0, fail);
    const delegate = state.id ? state.delegate : undefined;
    if (this.#mustReserveSlots && !state.failure) {
      const resources = [...this.#joined.keys()].filter((resource) => resource !== delegate?.resource);
      await this.awaitSlots(resources).catch((error: unknown) => state.failAt("", error));
    }
    await delegate?.checkGuard?.().catch((error: unknown) => state.failAt(delegate.resource, error));
    // One failure does not cancel the others: the coordinator needs the evidence of each branch that may be prepared.
    const ends = await Promise.allSettled(state.failure ? [] : branches.map((branch) => branch.prepare()));
    branches.forEach((branch, i) => {
      const end = ends[i];
      if (end?.status !== "rejected") return;
      fail(branch, end.reason);
    });
    // A delegate that cannot store the marker has been prepared instead.
    if (delegate && !state.failure && !delegate.evidence) await this.#requestGrant(delegate);
    // No coordinator enforces the timeout of a plain commit.
    if (!state.id) state.expireIfLate();
    if (state.failure) throw state.failure;
    state.seal();
  }

  /** Gets the grant and passes it to the delegate, or fails the transaction. */
  async #requestGrant(delegate: Delegate): Promise<void> {
    const [{ state }, waiting] = [this, new AbortController()];
    try {
      this.#delegateNumber = (await this.#enlistResource(delegate.resource)).branch;
      const branches = { delegate: this.#delegateNumber, attached: [...this.#listAttached().keys()] };
      const grant = this.#service.requestGrant(state.id, this.#collectVotes(), this.#hasCalls, branches, state.left(), waiting.signal);
      this.#grant = await state.race(grant);
      await delegate.insertMarker?.(this.#grant);
    } catch (error) {
      waiting.abort();
      if (error instanceof GavelError) state.fail(error);
      else state.failAt(delegate.resource, error);
    }
  }

  /** Returns the resources that have yet to commit. */
  async #commitGlobally(): Promise<string[]> {
    const { id, delegate } = this.state;
    if (!delegate || !this.#delegateNumber || !this.#grant) return await this.#sendVotes(this.#collectVotes());
    const { refusal, ...vote } = { branch: this.#delegateNumber, ...(await delegate.commitWithMarker(this.#grant)) };
    try {
      return await this.#sendVotes([...this.#collectVotes(), vote]);
    } catch (cause) {
      if (refusal && cause instanceof AbortedError) {
        this.#recordCommitError(delegate, refusal);
        throw abortedBy(id, delegate.resource, refusal);
      }
      if (vote.vote !== "VOTE_COMMITTED" || !(cause instanceof AbortedError)) throw cause;
      throw new HeuristicError(`${delegate.resource} has committed with its marker, but the coordinator has rolled ${nameOf(id)} back; check the data`, {
        id, cause, outcome: "HEURISTIC_HAZARD",
      });
    }
  }

  async #sendVotes(votes: Votes): Promise<string[]> {
    const [{ id }, attached] = [this.state, this.#listAttached()];
    if (attached.size === 0) return await this.#service.commit(id, votes, this.#nextBegin, this.#hasCalls);
    const askedAt = performance.now();
    const decision = await this.#service.decide(id, votes, this.#nextBegin, this.#hasCalls, [...attached.keys()]);
    return await commitAttached(attached, decision, () => this.#service.commit(id, votes, undefined, this.#hasCalls, askedAt));
  }

  /** Ends the attached branches of a part when its caller has decided. */
  async #holdAttached(): Promise<void> {
    const [{ id }, attached] = [this.state, this.#listAttached()];
    if (attached.size === 0) return;
    const resources = [...attached.values()].map(({ resource }) => resource);
    const request = { transactionId: id, part: this.#part, resources, attached: [...attached.keys()] };
    await this.settings.heldBranches.hold(id, attached, this.#service.awaitDecision(request, this.state.left()));
  }

  #listAttached(): Attached {
    return new Map([...this.#enlisted.values()].flatMap(({ resource, branch }) => {
      const joined = this.#joined.get(resource);
      return joined?.isAttached ? [[branch, joined]] : [];
    }));
  }

  /** Only the test mode has more than one branch here. */
  async #commitPlainly(): Promise<void> {
    for (const [i, branch] of [...this.#joined.values()].entries()) {
      try {
        await branch.commitPlainly();
        if (this.#reservation) this.#endReservation();
        else this.#service.reporter.countLocalCommit();
      } catch (cause) {
        this.state.recordError(branch.resource, findServerError(cause));
        this.#endReservation(this.#reportFailure(cause) ?? "the commit in one phase has failed");
        this.#recordCommitError(branch, cause);
        if (i === 0) throw cause;
        throw new HeuristicError(`the test mode has committed other databases, but ${branch.resource} failed`, {
          id: "", cause, outcome: "HEURISTIC_HAZARD",
        });
      }
    }
  }

  #logOutcome(outcome: string): void {
    if (!debug.enabled || (this.#joined.size + this.#manual.size === 0 && !this.#hasCalls)) return;
    const { id, scope } = this.state;
    debug("transaction ended: id=%s outcome=%s duration_ms=%d", id || "none", outcome, Math.floor(performance.now() - scope.startedAt));
  }

  /** Reports the transaction if a database's error has ended it, and returns the reason for its rollback in that case. */
  #reportFailure(outcome: unknown): string | undefined {
    const { databaseErrors, id, isTest } = this.state;
    const cause = databaseErrors.findCause(outcome);
    const isBegun = id !== "" || this.#reservation !== undefined;
    // The coordinator counts an expiry itself.
    const hasExpired = isBegun && this.state.left() <= 1;
    if (cause && !isTest && !hasExpired && !(this.settings.canRetry && retryable(outcome))) this.#service.reporter.record(cause, isBegun);
    return cause && describeFailure(cause);
  }

  #recordCommitError({ lease }: Branch, error: unknown): void {
    lease.onCommitError?.(findServerError(error));
  }

  /** Ends a failed transaction in this process. */
  async #abandonWork(error: unknown): Promise<void> {
    this.state.seal();
    clearTimeout(this.#unwindTimer);
    await this.#endBranches({ kind: "rolled back", error });
  }

  /** A part is not notified of the outcome, so it polls the coordinator. */
  async #runHooksAtOutcome(): Promise<void> {
    const outcome = await this.#service.wait(this.state.id, this.state.left() + outcomePatience).then(
      (): Outcome => ({ kind: "committed" }),
      outcomeAfter,
    );
    await this.#endBranches(outcome);
    if (outcome.kind === "unknown") throw outcome.error;
  }

  /** Returns the error for the program. */
  async #rollBack(thrown: unknown): Promise<unknown> {
    const { state } = this;
    const reason = `the function threw ${thrown instanceof Error ? thrown.name : typeof thrown}`;
    const failure = state.fail(new AbortedError(`${nameOf(state.id)} was rolled back: ${reason}`, {
      id: state.id, reason: "ROLLED_BACK_BY_CLIENT", cause: thrown,
    }));
    await this.#abandonWork(thrown);
    // A library may have wrapped the advice in an error that does not show it.
    const isStrayCommit = [thrown, failure].every((error) => sqlstate(error) === this.settings.driver.sqlstates.strayCommit);
    const isRemoteConflict = state.isCallFailure && retryable(failure);
    const outcome = state.overridesThrown || isStrayCommit || isRemoteConflict ? state.failure : thrown;
    if (!(state.failure instanceof HeuristicError)) {
      recordRollbackCause(outcome, state.databaseErrors.findCause(outcome)?.sqlstate ?? sqlstate(failure));
    }
    const why = this.#reportFailure(outcome) ?? (failure === thrown ? failure.message : reason);
    this.#endReservation(why);
    // Only this process could ask for the commit, so the outcome does not depend on the answer.
    const heuristic = state.id ? await this.#service.rollBack(state.id, why, this.#collectRollbackVotes(why)) : undefined;
    return heuristic ?? outcome;
  }

  /** Gives all connections back, and then runs the hooks, which may need them. */
  async #endBranches(outcome: Outcome): Promise<void> {
    const branches = [...this.#joined.values()];
    await Promise.all(branches.map((branch) => branch.release(outcome)));
    const errors: unknown[] = [];
    const innerHooks = this.hooks.splice(0).map((hook) => () => hook(outcome));
    for (const hook of [...branches.flatMap(({ lease }) => lease.hooksAfter?.(outcome) ?? []), ...innerHooks]) {
      try {
        await hook();
      } catch (error) {
        if (outcome.kind !== "committed" || errors.push(error) > 1) emitWarning("a hook failed after its transaction", error);
      }
    }
    if (errors.length === 0) return;
    const { id } = this.state;
    throw new CommittedError(`${nameOf(id)} is committed, but a hook failed afterwards: ${describeError(errors[0])}`, {
      id, cause: errors[0],
    });
  }

  /** Branches that the program has prepared get no vote: the coordinator looks for them. */
  #collectVotes(): Vote[] {
    return [...this.#enlisted.values()].flatMap(({ resource, branch, readOnly }): Vote[] => {
      const joined = this.#joined.get(resource);
      if (joined?.evidence) return [{ branch, vote: "VOTE_YES", evidence: joined.evidence, mark: joined.mark, working: joined.working }];
      const isIdle = !joined && !this.#manual.has(resource);
      return readOnly || this.settings.readOnly || joined?.isReader || isIdle ? [{ branch, vote: "VOTE_READ_ONLY" }] : [];
    }).concat(this.#remoteVotes);
  }

  /** Returns votes that roll back and keep the evidence, or none if this process has prepared no branch. */
  #collectRollbackVotes(reason: string): Vote[] {
    const votes = this.#collectVotes();
    for (const vote of votes) delete vote.mark;
    // The coordinator may have sent the grant. Without this vote, it would have to ask the delegate's database.
    if (this.#delegateNumber) return [...votes, { branch: this.#delegateNumber, vote: "VOTE_NO", reason }];
    const first = votes.find((vote) => vote.evidence && !this.#remoteVotes.includes(vote));
    // If no vote is missing, one must be no.
    if (first && votes.length === this.#enlisted.size + this.#remoteVotes.length) first.vote = "VOTE_NO";
    return first ? votes : [];
  }

  #mayHoldRowsOutside(resource: string): boolean {
    return [...this.#joined.keys(), ...this.#manual].some((other) => other !== resource) || this.#hasCalls || this.state.isPart;
  }

  #buildEnlistment(resource: string): { transactionId: string; part: string | undefined; resources: string[] } {
    return { transactionId: this.state.id, part: this.#part, resources: [resource] };
  }

  /** Throws if the coordinator refuses a resource for which the transaction keeps other rows locked. */
  async #checkOutage(resource: string): Promise<void> {
    if (this.state.isTest || !this.#mayHoldRowsOutside(resource)) return;
    await (this.#enlisted.has(resource) ? this.#service.checkOutage(this.#buildEnlistment(resource)) : this.#enlistResource(resource));
  }

  async #enlistResource(resource: string): Promise<BranchAnswer> {
    if (!this.state.id) await (this.#promotion ??= this.#promoteTransaction(resource));
    if (!this.#enlisted.has(resource)) {
      const request = this.#buildEnlistment(resource);
      // Concurrent work can begin while the call waits for the end of an outage.
      const hasWork = () => this.#mayHoldRowsOutside(resource);
      this.#recordBranches(await this.#service.call("EnlistBranch", request, { get hasWork() { return hasWork(); } }));
    }
    const branch = this.#enlisted.get(resource);
    if (!branch) throw new TypeError(`the coordinator did not return a branch at ${resource}`);
    return branch;
  }

  /** Begins a global transaction for the branches so far and further resources. */
  async #promoteTransaction(...more: string[]): Promise<void> {
    const { state } = this;
    if (this.#reserving) return this.#adoptReservation();
    const resources = [...new Set([...this.#joined.keys(), ...more])];
    const request = { resources, label: this.settings.label, timeout: formatDuration(state.left()) };
    const answer = await this.#service.call("BeginTransaction", request, { hasWork: this.#joined.size > 0 });
    if (state.failure) {
      await this.#service.rollBack(answer.transactionId ?? "", failedAtBegin, []);
      throw state.failure;
    }
    this.#recordBranches(answer);
    this.onChange?.({ id: state.id });
  }

  async #adoptReservation(): Promise<void> {
    await this.#reserving;
    this.state.check();
    const begun = this.#reservation;
    if (!begun) throw this.state.failWithoutName("use a second database or call a service");
    this.#reservation = undefined;
    this.#nextBegin = begun.nextBegin;
    this.#recordBranches(begun.answer);
    this.onChange?.({ id: this.state.id });
  }

  #recordBranches(answer: Answer): void {
    this.state.id ||= answer.transactionId ?? "";
    for (const branch of answer.branches ?? []) {
      this.#enlisted.set(branch.resource, branch);
      this.#joined.get(branch.resource)?.assign(branch);
    }
    this.#mustReserveSlots ||= answer.ask ?? false;
  }
}

function outcomeAfter(error: unknown): Outcome {
  return { kind: error instanceof AbortedError ? "rolled back" : "unknown", error };
}
