import { abortedBy, emitWarning, sqlstate } from "../base/errors.js";
import { checkNames } from "../base/library.js";
import { StepQueue } from "../base/queue.js";
import { endsWithin, formatDuration, markHandled, onSettled } from "../base/time.js";
import { Barrier } from "../core/barrier.js";
import { holdBorrowers, listBorrowers } from "../core/borrowers.js";
import { runWith } from "../core/context.js";
import type { Context, Owner } from "../core/context.js";
import { cleanupTimeout } from "../core/driver.js";
import type { Delegate, DelegateEnd } from "../core/driver.js";
import { otherLevel } from "../core/isolation.js";
import type { Lease, Outcome } from "../core/lease.js";
import { SavepointTracker } from "../core/savepoints.js";
import type { Snapshots } from "../core/snapshots.js";
import type { State } from "../core/state.js";
import type { BranchAnswer, Evidence, Grant } from "../transport/api.js";
import { findAdvice, tooLate, warnOfLateLock } from "./advice.js";
import * as text from "./branch-sql.js";
import { checkDelegate, commitWithMarker, explainPrepare } from "./delegate.js";
import { bindConnection, Guard } from "./guard.js";
import { Helpers } from "./helpers.js";
import { locateClient } from "./locate.js";
import { Lead, startsWithQuery } from "./opening.js";
import { canPipeline, library, parametersOf, textOf } from "./pg.js";
import type { Client, PgClient, Query } from "./pg.js";
import { commitPlainly } from "./plain-commit.js";
import { SequenceTracker } from "./sequences.js";
import type { Report, Session } from "./session.js";
import type { LocalSettings, SettingsUsage } from "./settings.js";
import * as sql from "./statements.js";
import { isWrite, trackSavepoints } from "./tags.js";

// The marker of a branch that begins without an id. It is local to the transaction, so it need not be unique.
const localMarker = "local";
// The server rejects a statement because an earlier statement has failed.
const inFailedTransaction = "25P02";

/**
 * The work of one transaction on one client of pg. Its steps run one after the other, and each answer is checked before
 * the next statement is sent:
 *
 *     begin ──▶ statements of the program ──▶ prepare ──▶ finish ──▶ release
 *       └───────────────┴── the transaction fails ──────────▲
 *
 * Without a lock, `begin` sends nothing: BEGIN and the guard wait for the first statement.
 *
 * The guard's cursor takes the snapshot. Where that is too early, the transaction begins again without the cursor. It gets
 * the cursor before the first statement that is not one of a `Lead`.
 */
export class Branch implements Delegate, Owner {
  guard: Guard | undefined;
  /** Set when the branch is prepared. */
  evidence: Evidence | undefined;
  mark: string | undefined;
  /** The branch has voted without a PREPARE. It stays open, so its locks outlast the commits of the others. */
  isReader = false;
  /** The time from the join to the prepare, as the API writes it. */
  working = "0s";
  readonly #joinedAt = performance.now();
  readonly #state: State;
  readonly #savepoints = new SavepointTracker();
  readonly #sequences: SequenceTracker;
  readonly #helpers: Helpers;
  readonly #settings: LocalSettings;
  #answer: BranchAnswer | undefined;
  // The value of gavel.branch. It does not change after its first use.
  #markerName: string | undefined;
  // The statements before the guard, for as long as the branch has sent nothing.
  #deferredBegin: string[] | undefined;
  #barrier: Barrier | undefined;
  readonly #steps = new StepQueue();
  // The client is proven to be this branch's alone, so a ROLLBACK harms no other work.
  #isPinned = false;
  // No statement of the program would have taken the snapshot yet.
  #isOpening = true;
  // The cursor that makes a COMMIT fail is declared. The opening does not end without it.
  #hasCursor = false;
  // The cursor may be within a savepoint of the program, and a rollback to that would remove it.
  #isNested = false;
  /** The branch has run a passive statement, such as NOTIFY. No later LOCK TABLE is refused. */
  #hasPassive = false;
  // The session's application_name, once the branch has replaced that by its tag.
  #application: string | undefined;
  // The isolation level. It is known with the cursor.
  #level = "read committed";
  // The statements that begin the branch again, for as long as it has only changed settings and locked tables.
  #restart: string[] | undefined;
  // It is for the next guard.
  #history: sql.History = "nothing";
  // A ROLLBACK has run. Its tag does not tell whether that was to a savepoint.
  #sawRollback = false;
  #isUsed = false;
  // A command tag has shown a changed row.
  #hasWritten = false;
  #endedWork: Promise<void> | undefined;
  // The result of SEAL_READER, once the branch has needed it.
  #isSealed: boolean | undefined;
  // The error that has left the transaction in its failed state.
  #error: Error | undefined;
  #finished: Promise<void> | undefined;
  #released: Promise<void> | undefined;

  constructor(readonly resource: string, readonly lease: Lease, state: State) {
    this.#state = state;
    this.#helpers = new Helpers(resource, state, this.#steps, {
      read: (statements) => this.#tryStatements(statements),
      write: async (statements) => {
        const report = await this.#run(statements);
        this.#restart?.push(...statements);
        return report;
      },
      hasSnapshot: () => !this.#isOpening,
      isUsable: () => !state.failure && !this.#finished && this.#session.status !== "E",
      endOpening: () => this.#endOpening(),
      recordWork: () => this.#savepoints.record(undefined),
      limitTimeout: (value) => sql.limitTimeout(value, state.left()),
      unmask: (name, shown) => (name === "application_name" && shown === sql.tagOf(state.id) ? (this.#application ?? shown) : shown),
    });
    this.#settings = this.#helpers.settings;
    this.#sequences = new SequenceTracker((...statements) => this.#tryStatements(statements), () => this.#settings.findBase("search_path"));
  }

  /** Takes the client at once if that is possible, so a statement that does not wait for `join` still comes after BEGIN. */
  begin(enlist: () => Promise<unknown> | undefined): Promise<void> {
    const pinned = markHandled(this.#pinClient());
    return this.#steps.add(async () => {
      try {
        if (!this.#isPinned) await this.#state.race(pinned);
        this.#checkVersion();
        const enlisted = this.#state.failure ? undefined : enlist();
        if (enlisted) await this.#state.race(enlisted);
        if (!this.#session.isIdle) await this.#state.race(this.#session.idle());
        this.#state.check();
        await this.#openTransaction();
      } catch (error) {
        // The failure must be known before the next step.
        throw this.#state.failCall(this.resource, error);
      }
    });
  }

  /** Takes the coordinator's description of the branch. */
  assign(answer: BranchAnswer): void {
    if (this.#answer) return;
    this.#answer = answer;
    if (!this.#isPromoted) return;
    void this.#steps.add(() => this.#tagAfterPromotion().catch((error: unknown) => this.#state.failAt(this.resource, error)));
  }

  handle(): PgClient {
    return bindConnection(this.lease.connection as PgClient, this);
  }

  client(): PgClient {
    if (!this.guard) throw new TypeError(`the join at ${this.resource} has not ended; await tx.join first`);
    return bindConnection(this.guard.client as unknown as PgClient, this);
  }

  bind<T extends object>(wrapper: T): T {
    return bindConnection(wrapper, this);
  }

  execute(statement: string): Promise<unknown> {
    return this.client().query(statement);
  }

  checkConstraints(): Promise<unknown> {
    const check = `SAVEPOINT gavel_check; ${text.RUN_TRIGGERS}; ROLLBACK TO gavel_check; RELEASE gavel_check`;
    return runWith({ helper: this.#settings.triggers }, () => this.execute(check));
  }

  publish(message: unknown[]): Promise<unknown> {
    return this.client().query(text.PUBLISH, message);
  }

  accept(query: Query): void {
    const refusal = this.#state.refuseNewWork(textOf(query, this.guard?.client));
    if (refusal) {
      this.guard?.refuse(query, refusal);
      return;
    }
    this.#isUsed = true;
    const { release } = holdBorrowers();
    this.#helpers.add(() => textOf(query, this.guard?.client) ?? "SELECT", parametersOf(query), (usage) =>
      onSettled(this.#barrier ? this.#executeAfterBarrier(query, usage, this.#barrier) : this.#executeQuery(query, usage), release));
  }

  isEnding({ ending }: Context): boolean {
    return ending === this.lease && this.#released !== undefined;
  }

  lose(error: Error): void {
    // Once the branch is prepared, it does not need its session.
    if (this.evidence || this.#finished) return;
    this.#state.recordError(this.resource, error);
    this.#state.failAt(this.resource, error);
  }

  /** The error that has left the branch in its failed state, if it is in that state. */
  get statementError(): Error | undefined {
    return this.#finished ? undefined : this.#error;
  }

  /** Waits for the statements that were accepted. */
  drain(): Promise<unknown> {
    return this.#helpers.turns.drain();
  }

  get shouldDelegate(): boolean {
    return this.#answer?.shouldDelegate === true;
  }

  hasOnlyRead(): Promise<boolean> {
    return this.#steps.add(async () => {
      if (this.#deferredBegin || this.#marker.readOnly) return true;
      await this.#endWork();
      return !this.#hasWritten && (await this.#sealReader());
    });
  }

  /** Prepares the branch, unless it is a reader or the delegate. Without a transaction id, it only gets ready for `commitPlainly`. */
  prepare(): Promise<void> {
    return this.#steps.add(async () => {
      this.isReader = this.#deferredBegin !== undefined;
      if (this.isReader) return;
      await this.#endWork();
      if (!this.#state.id) return;
      if (this.#marker.readOnly) return this.#checkReadOnly();
      const isDelegate = this.#state.delegate === this;
      if (isDelegate && (await checkDelegate((statements) => this.#tryStatements(statements), this.#branch, this.#marker))) return;
      const keepsLocks = (this.#state.locks.length > 0 || this.#state.isIsolated) && !this.#state.hasOnlyReaders;
      // A part releases its connections before the outcome, so its readers cannot end last.
      const mustPrepare = this.#hasWritten || this.#state.isPart || keepsLocks;
      const needsMark = this.#state.snapshots?.needsMarks ?? false;
      this.isReader = !mustPrepare && (needsMark ? !this.#isUsed : await this.#sealReader());
      if (this.isReader) return;
      this.working = formatDuration(performance.now() - this.#joinedAt);
      const registered = sql.registeredIdentity(this.#branch);
      const verified = this.#session.plans.isVerified(registered) ? String(this.guard?.client.processID) : "";
      const { tags, warnings, rows, error } = await this.#tryStatements(sql.prepareBranch(this.#branch, this.#marker, needsMark, verified));
      if (error) throw sql.explainPrepareError(this.#branch, error, tags.length, needsMark, explainPrepare(this.#state, this.resource));
      this.#session.plans.recordIdentity(registered);
      const warning = warnings.get(tags.indexOf("PREPARE TRANSACTION"));
      if (warning !== undefined) throw new Error(`a standby may lack the prepared branch: ${warning}`);
      if (needsMark) this.mark = sql.parseMark(rows);
      this.evidence = sql.parseEvidence(rows);
    });
  }

  async commitWithMarker(grant: Grant): Promise<DelegateEnd> {
    const end = await commitWithMarker(this.#session, this.#state, this.resource, grant);
    await this.finish();
    return end;
  }

  /** Commits the only branch of a transaction. Throws an AbortedError or an InDoubtError. */
  async commitPlainly(): Promise<void> {
    if (this.#deferredBegin) return;
    if (this.#session.lost) throw abortedBy("", this.resource, this.#session.lost);
    await commitPlainly(this.#session, this.resource, this.#state.left() + performance.now() - this.#joinedAt);
  }

  /** Leaves the session outside a transaction, or closed. A prepared branch stays prepared. */
  finish(): Promise<void> {
    return (this.#finished ??= (async () => {
      this.#helpers.turns.wake();
      if (this.#isPinned && !this.#session.isIdle) await this.#session.interrupt();
      await this.#steps.tail;
      if (this.#isPinned) await this.#rollBack();
    })());
  }

  /** Finishes the branch, and gives its connection back. */
  release(outcome: Outcome): Promise<void> {
    return (this.#released ??= (async () => {
      if (this.isReader && !this.#deferredBegin && outcome.kind === "committed") await this.#commitReader();
      await this.finish();
      // The program can clean up its own client after the transaction.
      const mayBeDirty = this.#isUsed && !this.lease.isLent && this.#state.mayHaveSkippedCleanup;
      if (mayBeDirty && this.#isPinned && outcome.kind !== "committed") await this.#session.disconnect();
      const isBroken = this.guard?.session.lost !== undefined;
      // Without a pin nothing was rolled back here, so the library's own ROLLBACK must reach the server.
      if (!this.#isPinned) this.guard?.detach(this);
      try {
        const released = runWith({ ending: this.lease }, () => this.lease.release?.(outcome, isBroken));
        if (released && !(await endsWithin(cleanupTimeout, Promise.resolve(released)))) {
          throw new Error("the library did not end its transaction");
        }
      } catch (error) {
        if (this.#isPinned) await this.#session.close(`the transaction at ${this.resource} could not be released`, error);
        else emitWarning(`the connection to ${this.resource} could not be released`, error);
      }
      this.guard?.detach(this);
    })());
  }

  get #session(): Session {
    if (!this.guard) throw new Error("the branch has no client");
    return this.guard.session;
  }

  get #branch(): BranchAnswer {
    if (!this.#answer) throw new Error("the branch is not enlisted");
    return this.#answer;
  }

  get #marker(): sql.Marker {
    this.#markerName ??= this.#answer?.preparedName ?? localMarker;
    return { preparedName: this.#markerName, readOnly: this.#answer?.readOnly === true || this.#state.snapshots?.isReadOnly };
  }

  /** The branch began before its transaction had an id. */
  get #isPromoted(): boolean {
    return this.#markerName === localMarker && this.#answer !== undefined;
  }

  /** The transaction is open at the server, and can run a statement. */
  get #isHealthy(): boolean {
    return this.#session.status === "T" && !this.#state.failure;
  }

  get #keepsSnapshot(): boolean {
    return !this.#level.startsWith("read ");
  }

  async #pinClient(): Promise<void> {
    const clients = new Set<Client>();
    const probing = locateClient(this.lease.connection as PgClient, this.lease.isBegun ? 1 : 2, (client) => {
      if (clients.add(client).size > 1 || this.#finished) return;
      const guard = Guard.of(client);
      if (!guard.attach(this)) return;
      this.guard = guard;
      if (this.lease.isLent) this.#state.scope.lent.set(guard, this);
    });
    if (probing) await probing;
    if (clients.size === 0) {
      if ("connectionParameters" in this.lease.connection) checkNames(library, "client", this.lease.connection);
      throw new TypeError(
        "the connection does not lead to a client of pg 8 or newer. For another driver, use beginStatements and " +
          "prepareStatements; if pg is bundled, pass it: connect(pools, { pg })",
      );
    }
    if (clients.size > 1 || this.guard?.isReleased) {
      throw new TypeError("the connection sends each statement to a pool; join the pool itself, or one of its clients");
    }
    if (!this.guard) {
      throw new TypeError("the client is in a transaction already; join a pool, or a separate client for each branch");
    }
    this.#isPinned = !this.#finished;
  }

  #checkVersion(): void {
    try {
      this.guard?.session.checkVersion();
    } catch (error) {
      this.#isPinned = false; // Nothing was sent, and a rollback would need the missing name.
      throw error;
    }
  }

  async #openTransaction(): Promise<void> {
    if (this.#session.status === undefined) await this.#run([""]);
    const isOpen = this.#session.status !== "I";
    if (this.lease.isBegun && !isOpen) throw new TypeError("the library has not begun a transaction on its connection");
    if (isOpen && !this.lease.isBegun) {
      // The transaction belongs to the program, so it is neither committed nor rolled back.
      this.#isPinned = false;
      throw new TypeError("the client has an open transaction, which gavel must not commit; join the client before its BEGIN");
    }
    const { snapshots } = this.#state;
    await snapshots?.checkBranch(this.#branch, () => (isOpen ? this.#show([], "transaction_isolation") : this.lease.isolation));
    let level = this.#state.isolation ?? this.lease.isolation;
    // Raising a token ends the library's transaction.
    if (this.lease.isBegun && this.#state.locks.length > 0) level ??= await this.#show([], "transaction_isolation");
    if (this.#state.isIsolated) {
      level ??= isOpen ? await this.#show([], "transaction_isolation") : "read committed";
      if (!/^read /i.test(level)) throw new TypeError(otherLevel);
      this.#barrier = new Barrier(this.#state, this.resource, this.#branch.branch);
    }
    const begin = ["BEGIN", ...sql.setIsolation(level)];
    const locks = this.#state.locks.filter((lock) => !lock.raised.has(this.resource));
    if (locks.length > 0 && !this.#branch.readOnly) {
      await this.#run([...(isOpen ? ["ROLLBACK"] : []), ...sql.raiseFences(locks, this.#state.left())], true);
      for (const lock of locks) lock.raised.add(this.resource);
    }
    const first = this.#session.status === "I" ? begin : begin.slice(1);
    if (this.#session.lost) throw this.#session.lost;
    if (snapshots) await this.#beginOnSnapshot(first, snapshots);
    else if (this.#state.locks.length === 0) this.#deferredBegin = first;
    else await this.#sendBegin(first);
  }

  async #beginOnSnapshot(first: string[], snapshots: Snapshots): Promise<void> {
    await snapshots.importAt(this.resource, (snapshot) => this.#run([...first, ...sql.importSnapshot(snapshot)]));
    await this.#sendBegin([]);
    // A restart would lose the snapshot.
    this.#restart = undefined;
    // A serializable transaction does not depend on table locks.
    this.#isOpening = snapshots.level !== "serializable";
  }

  async #sendBegin(first: string[]): Promise<void> {
    try {
      await this.#setGuard(first);
    } catch (error) {
      // A failover may have lost the token.
      for (const lock of this.#state.locks) lock.raised.delete(this.resource);
      throw error;
    }
    if (this.#session.status !== "T") throw new TypeError("the connection keeps no transaction open");
    // The name comes before any savepoint of the program.
    this.#restart = ["ROLLBACK", "BEGIN", ...sql.setIsolation(this.#level), sql.nameBranch(this.#marker)];
  }

  #guardStatements(): sql.Statement[] {
    return sql.guardBranch(this.#state.id, this.#marker, this.#state.left(), this.#state.locks, this.#history);
  }

  /** Lets the coordinator find the session in a deadlock. A failed transaction gets the tag after its ROLLBACK TO. */
  async #tagAfterPromotion(): Promise<void> {
    if (this.#session.status !== "T") return;
    await (this.#hasCursor ? this.#run([sql.fillText(text.TAG, ...sql.tagKeys(this.#state.id))]) : this.#tagSession([]));
  }

  /** Runs statements, and declares the cursor. */
  async #setGuard(first: string[]): Promise<void> {
    const name = this.#application;
    const restore = name === undefined ? [] : [sql.fillText(text.RESTORE_APPLICATION, sql.tagOf(this.#state.id), name)];
    const { rows } = await this.#run([...first, ...this.#guardStatements(), ...restore]);
    this.#level = rows.at(-1 - restore.length - this.#state.locks.length)?.[0] ?? "";
    this.#hasCursor = true;
    this.#history = "nothing";
    if (this.#keepsSnapshot && this.#barrier) throw this.#state.failWithAdvice(otherLevel);
  }

  /** Runs statements, and gives the branch its name, a tag and the limit for a paused process. That takes no snapshot. */
  async #postponeCursor(first: string[]): Promise<void> {
    const shown = await this.#show(first, sql.idleLimit);
    const marks = [sql.nameBranch(this.#marker), sql.limitIdleTime(shown, this.#state.left())];
    await this.#tagSession(marks);
  }

  /** Runs statements, and replaces the session's name by the tag. */
  async #tagSession(first: string[]): Promise<void> {
    const name = await this.#show(first, "application_name");
    if (!this.#state.id || name === sql.tagOf(this.#state.id)) return;
    this.#application = name;
    await this.#run([sql.fillText(text.SET_APPLICATION, sql.tagOf(this.#state.id))]);
  }

  /** Runs statements, and returns a setting. */
  async #show(first: string[], setting: string): Promise<string> {
    return (await this.#run([...first, `SHOW ${setting}`])).rows.at(-1)?.[0] ?? "";
  }

  /** Runs statements of this package. With `mustReplicate`, a warning at the last one is an error. */
  async #run(statements: sql.Statement[], mustReplicate = false): Promise<Report> {
    const report = await this.#tryStatements(statements);
    if (report.error) throw report.error;
    const warning = mustReplicate ? report.warnings.get(statements.length - 1) : undefined;
    if (warning !== undefined) throw new Error(`a standby may lack the token of the lock: ${warning}`);
    return report;
  }

  /** Is `#run`, but leaves the server's error in the report. */
  #tryStatements(statements: sql.Statement[]): Promise<Report> {
    this.#state.check();
    return this.#state.watch(this.resource, this.#session.run(...statements));
  }

  async #executeAfterBarrier(query: Query, usage: SettingsUsage | undefined, barrier: Barrier): Promise<void> {
    try {
      await barrier.beginStatement();
    } catch (error) {
      throw this.#refuseQuery(query, error);
    }
    // The program goes on at once. If this branch still looked busy, another would wait twice for one statement.
    const handleReadyForQuery = query.handleReadyForQuery.bind(query);
    query.handleReadyForQuery = (...args) => {
      barrier.endStatement();
      handleReadyForQuery(...args);
    };
    try {
      await this.#executeQuery(query, usage);
    } finally {
      barrier.endStatement();
    }
  }

  /** Runs a query of the program. */
  #executeQuery(query: Query, usage: SettingsUsage | undefined): Promise<void> {
    const statement = textOf(query, this.guard?.client) ?? "SELECT";
    const begin = this.#deferredBegin;
    this.#deferredBegin = undefined;
    if (!this.#isOpening) return usage ? this.#executeWithSettings(query, usage) : this.#send(query);
    if (!begin || usage || !canPipeline(query) || !startsWithQuery(statement)) return this.#executeOpening(query, statement, begin, usage);
    this.#hasCursor = true;
    this.#isOpening = false;
    return this.#send(query, [...begin, ...this.#guardStatements()]);
  }

  async #executeWithSettings(query: Query, usage: SettingsUsage): Promise<void> {
    try {
      await this.#enterSettings(usage);
    } catch (error) {
      throw this.#refuseQuery(query, error);
    }
    await this.#send(query);
    if (this.#isHealthy) await this.#settings.leave(usage);
  }

  async #enterSettings(usage: SettingsUsage): Promise<void> {
    if (this.#isHealthy) await this.#settings.enter(usage);
  }

  /** Runs a query that may have to come before the snapshot. */
  async #executeOpening(query: Query, statement: string, begin: string[] | undefined, usage: SettingsUsage | undefined): Promise<void> {
    let lead: Lead, restart: string[] | undefined;
    try {
      ({ lead, restart } = await this.#prepareOpening(statement, begin, usage));
    } catch (error) {
      throw this.#refuseQuery(query, error);
    }
    await this.#send(query, [], lead.setsMode && this.#hasCursor && !this.#state.snapshots);
    if (usage && this.#isHealthy) await this.#settings.leave(usage);
    this.#restart = restart && this.#session.status === "T" && !lead.hasQuery ? restart : undefined;
    for (const undone of lead.undone) this.#restart?.push(undone);
    this.#isOpening = !(lead.hasQuery && this.#hasCursor);
    if (!this.#hasCursor && this.#session.status === "T") await this.#tagSession([]);
  }

  /** Declares the cursor as for a query of the program, because a query of this package is going to take the snapshot. */
  async #endOpening(): Promise<void> {
    if (!this.#isOpening) return;
    const begin = this.#deferredBegin;
    this.#deferredBegin = undefined;
    await this.#prepareOpening("SELECT", begin, undefined);
    this.#restart = undefined;
    this.#isOpening = false;
  }

  /** Begins the transaction, and declares or removes the cursor, as a text needs it. */
  async #prepareOpening(
    statement: string, begin: string[] | undefined, usage: SettingsUsage | undefined,
  ): Promise<{ lead: Lead; restart: string[] | undefined }> {
    if (begin) await this.#sendBegin(begin);
    if (usage) await this.#enterSettings(usage);
    // A guard directly before the first query has taken the snapshot at the right time.
    const restart = begin && startsWithQuery(statement) ? undefined : this.#restart;
    let lead = new Lead(statement);
    const strict = lead.cutAtPassive(this.#hasPassive);
    this.#hasPassive ||= strict !== lead;
    if (strict !== lead && lead.assignsNumber && (lead.setsSerializable || (await this.#isSerializable()))) {
      // Before the snapshot, this lock would be refused.
      lead = strict;
      warnOfLateLock(this.resource, "at SERIALIZABLE, add IN EXCLUSIVE MODE");
    }
    const first = lead.beforeCursor(this.#isNested);
    const isEarly = lead.setsMode || (this.#keepsSnapshot && (lead.locks || lead.hasSavepoint || lead.hasQuery));
    if (restart && this.#hasCursor && isEarly) {
      this.#hasCursor = false;
      this.#history = "leads";
      await (first?.length === 0 ? this.#run(restart) : this.#postponeCursor(restart));
    }
    if (lead.locks && this.#hasCursor && this.#keepsSnapshot) {
      if (this.#state.snapshots) warnOfLateLock(this.resource, 'use globalIsolation "read committed" or "serializable"');
      else if (strict.locks) this.#state.failAt(this.resource, new Error(tooLate));
      else warnOfLateLock(this.resource, tooLate);
    }
    // A failed transaction cannot commit, with or without the cursor.
    if (!this.#hasCursor && first && this.#session.status === "T") await this.#setGuard(first);
    if (!this.#hasCursor && lead.readsName && this.#application !== undefined && this.#session.status === "T") {
      await this.#run([sql.fillText(text.SET_APPLICATION, this.#application)]);
    }
    if (lead.hasQuery && !this.#hasCursor) this.#history = "queries";
    this.#isNested ||= lead.hasSavepoint || (lead.hasQuery && !this.#hasCursor);
    return { lead, restart };
  }

  /** Fails a query that cannot be sent after an error, and returns that error. */
  #refuseQuery(query: Query, error: unknown): unknown {
    this.#state.recordSkipped();
    this.guard?.refuse(query, this.#state.copyFailure() ?? (error as Error));
    return error;
  }

  async #isSerializable(): Promise<boolean> {
    return this.#session.status === "T" && (await this.#show([], "transaction_isolation")) === "serializable";
  }

  /** With `isLateMode`, the query has a SET TRANSACTION after the snapshot. */
  async #send(query: Query, prefix: sql.Statement[] = [], isLateMode = false): Promise<void> {
    const statement = textOf(query, this.guard?.client) ?? "";
    if (!this.#state.failure && this.#session.status !== "E") await this.#checkSequences(statement, query);
    const refusal = this.#state.refuseIfFailed(statement);
    if (refusal) {
      this.guard?.refuse(query, refusal);
      return;
    }
    const handleError = query.handleError.bind(query);
    query.handleError = (error, ...rest) => {
      const advice = findAdvice(error, isLateMode);
      if (advice) this.#state.failAt(this.resource, new Error(advice, { cause: error }));
      // The program can react to the error before the report is complete.
      if (sqlstate(error)) this.#error ??= error;
      if (sqlstate(error)) this.#state.recordError(this.resource, error);
      if (sqlstate(error) === inFailedTransaction) this.#state.recordSkipped(statement);
      // The transaction reports these errors too.
      if (this.#state.failure ?? sqlstate(error)) this.guard?.silence(query);
      handleError(this.#state.copyFailure() ?? error, ...rest);
    };
    const wasHealthy = this.#session.status !== "E";
    const report = await this.#state.watch(this.resource, this.#session.send(query, prefix));
    // Without its BEGIN or guard, the branch must not run another statement.
    if (report.prefixLeft > 0) this.#state.failAt(this.resource, report.error);
    if (wasHealthy || this.#session.status === "T") this.#error = report.error;
    if (!report.error && this.#session.status === "T") this.#state.databaseErrors.recordSuccess(this.resource);
    await this.#checkReport(query, report).catch((error: unknown) => this.#state.failAt(this.resource, error));
  }

  async #checkSequences(statement: string, query: Query): Promise<void> {
    try {
      const replaced = await this.#sequences.record(statement, parametersOf(query), listBorrowers(), this.#settings.findCurrent("search_path"));
      if (replaced) this.#state.failByReplacedValue(this.resource, `${replaced}()`);
    } catch (error) {
      this.#state.failAt(this.resource, error);
    }
  }

  /** Fails the transaction if a query has ended the branch. */
  async #checkReport(query: Query, { tags, error }: Report): Promise<void> {
    const isOver = this.#session.status === "I";
    // The guard's cursor keeps a COMMIT from completing. After a ROLLBACK in the same text it is gone, and then the end
    // of the text commits too.
    const hasCommitted =
      tags.includes("COMMIT") || tags.includes("PREPARE TRANSACTION") || (isOver && !error && tags.at(-1) !== "ROLLBACK");
    if (hasCommitted) this.#state.failHeuristically(this.resource, error);
    if (this.#session.lost) throw error ?? this.#session.lost;
    this.#hasWritten ||= tags.some(isWrite);
    this.#sawRollback ||= tags.includes("ROLLBACK");
    if (isOver || (this.#sawRollback && (await this.#isReplaced()))) {
      throw new Error("a COMMIT or ROLLBACK has ended the work before the end of the function", { cause: error });
    }
    trackSavepoints(this.#savepoints, tags, textOf(query, this.guard?.client) ?? "");
    const mayLackCursor = (this.#isNested && tags.includes("ROLLBACK")) || tags.includes("CLOSE CURSOR ALL");
    if (mayLackCursor && this.#hasCursor && this.#session.status === "T") {
      this.#isNested = true;
      if ((await this.#run([sql.fillText(text.FIND_LOST_GUARD, this.#marker.preparedName)])).rows.length > 0) await this.#setGuard([]);
    }
    if (this.#isPromoted && tags.includes("ROLLBACK")) await this.#tagAfterPromotion();
  }

  /** Reports whether the open transaction is no longer the branch, as after ROLLBACK AND CHAIN. */
  async #isReplaced(): Promise<boolean> {
    if (this.#session.status !== "T") return false;
    this.#sawRollback = false;
    return (await this.#run([text.SHOW_MARKER])).rows[0]?.[0] !== this.#marker.preparedName;
  }

  /** Reports whether the client has its own session. A pooler announces an invented process id. */
  async #isDirect(): Promise<boolean> {
    return (await this.#run(["SELECT pg_catalog.pg_backend_pid()"])).rows[0]?.[0] === String(this.guard?.client.processID);
  }

  /** Runs the steps that precede every kind of commit, once. */
  #endWork(): Promise<void> {
    return (this.#endedWork ??= (async () => {
      if (this.#session.status === "E" && this.#error) throw this.#error;
      if (!this.#hasCursor) await this.#setGuard([]);
      this.#isOpening = false;
      await this.#settings.enterTriggers();
      // In test mode, no branch commits before the deferred constraints of all branches have passed.
      if (this.#state.isTest) await this.#run([text.RUN_TRIGGERS]);
      if (this.#session.plans.countTransaction()) this.#session.plans.isEnabled = await this.#isDirect();
    })());
  }

  /** Reports whether the branch has written nothing, and makes it read-only in that case. */
  async #sealReader(): Promise<boolean> {
    this.#session.callsOut ??= (await this.#run([text.CALLS_OUT])).rows[0]?.[0] !== "false";
    if (this.#session.callsOut && !this.shouldDelegate) return false;
    const seal = this.#session.callsOut ? text.SEAL_READ_ONLY : text.SEAL_READER;
    return (this.#isSealed ??= (await this.#run([sql.fillText(seal, this.#marker.preparedName)])).rows.length > 0);
  }

  /** A read-only branch is rolled back. Before a promotion, nothing has kept it from writing. */
  async #checkReadOnly(): Promise<void> {
    const { rows } = await this.#run([sql.checkBranch(this.#marker), text.READ_XID]);
    if (this.#isPromoted && (this.#hasWritten || rows[0]?.[0])) {
      throw Object.assign(new Error("the resource is read-only, and the transaction has written to it"), { code: "25006" });
    }
  }

  /** A rollback would drop the reader's notifications and its settings for the session. */
  async #commitReader(): Promise<void> {
    const commit = this.#session.run(text.CLOSE_GUARD, "COMMIT");
    const error = (await endsWithin(cleanupTimeout, commit)) ? (await commit).error : new Error("the server did not answer");
    if (!error) return;
    const branch = `its branch at ${this.resource}, which only read`;
    emitWarning(`transaction ${this.#state.id} is committed, but ${branch}, may have lost its locks early`, error);
  }

  async #rollBack(): Promise<void> {
    const session = this.#session;
    try {
      if (session.lost) throw session.lost;
      if (session.status === "I") return;
      const rollback = session.run("ROLLBACK");
      if (!(await endsWithin(cleanupTimeout, rollback))) throw new Error("the server did not answer");
      const { error } = await rollback;
      if (error) throw error;
    } catch (error) {
      await session.close(`the rollback at ${this.resource} failed`, error);
    }
  }
}
