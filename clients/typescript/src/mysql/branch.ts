import { randomUUID } from "node:crypto";

import { abortedBy, describeError, emitWarning, InDoubtError } from "../base/errors.js";
import { StepQueue } from "../base/queue.js";
import { endsWithin, formatDuration, onSettled } from "../base/time.js";
import { Barrier } from "../core/barrier.js";
import { holdBorrowers } from "../core/borrowers.js";
import { runOutside } from "../core/context.js";
import type { Borrower } from "../core/context.js";
import { cleanupTimeout } from "../core/driver.js";
import type { Branch, Delegate } from "../core/driver.js";
import { ScannedText } from "../core/effects.js";
import type { Dialect, Patterns } from "../core/effects.js";
import { findSender } from "../core/helpers.js";
import { otherLevel } from "../core/isolation.js";
import type { Lease, Outcome } from "../core/lease.js";
import { SavepointTracker } from "../core/savepoints.js";
import type { State } from "../core/state.js";
import { Turns } from "../core/turns.js";
import type { BranchAnswer, Evidence, Grant } from "../transport/api.js";
import type { DelegateVote } from "../transport/service.js";
import * as text from "./branch-sql.js";
import { BulkInserts } from "./bulk.js";
import { DelegateTransaction } from "./delegate.js";
import { endCommand, errorNumber, hasText, isSkipped, isStatementClose, overrideMembers, textOf } from "./mysql2.js";
import type { Callback, Command, Connection } from "./mysql2.js";
import { ReadAhead } from "./read-ahead.js";
import { createError } from "./server.js";
import { runQuery, Session } from "./session.js";
import type { Owner } from "./session.js";
import { findEffect, findToken, isCall, mayHideStatement, maySetIsolation, parseSavepoint, split } from "./text.js";
import { OrdinaryTransaction, XaTransaction } from "./transactions.js";
import { SessionVariables } from "./variables.js";

// How long a statement of a failed transaction may go on before its session is killed, in milliseconds.
const killDelay = 200;
const strayEnd = "COMMIT, ROLLBACK or a statement that commits implicitly (such as BEGIN, CREATE, TRUNCATE or LOCK TABLES)";
const hiddenDeadlock = "the server has ended the branch, probably for a deadlock whose error a procedure's handler has caught";
const hiddenEnd = "START TRANSACTION, COMMIT, ROLLBACK or DDL in a stored procedure";
const unprovenRollback = `the cause is ${hiddenEnd}, or a deadlock or lost session that the client cannot tell from those; check the data`;
const noGrant = "the coordinator cannot grant the commit of an ordinary transaction here, for example because it runs with --classic; " +
  "the next attempt uses XA";
const lateMode = "MySQL and MariaDB reject SET TRANSACTION within a transaction: use gavel's options";

/**
 * The work of one transaction on one connection of mysql2. Its steps run one after the other. A failed statement undoes only
 * itself, unless the server has ended the transaction.
 *
 *     clean ── begin ──▶ open ── prepare ──▶ attached
 *       ▲──────────────────┴────────────────────┘
 *
 * The state is "unknown" during each transition. The connection is reused only if it is clean, and is closed otherwise.
 */
export class MysqlBranch implements Branch, Delegate, Owner {
  readonly needsName = true;
  readonly mark = undefined;
  /** The server does not show whether a branch has written. */
  readonly isReader = false;
  mayDelegate = false;
  evidence: Evidence | undefined;
  working = "0s";
  statementError: Error | undefined;
  readonly #joinedAt = performance.now();
  readonly #state: State;
  readonly #savepoints = new SavepointTracker();
  readonly #variables = new SessionVariables((statement) => this.#session.run(statement));
  readonly #bulk = new BulkInserts();
  readonly #view: Connection;
  #status: "clean" | "open" | "attached" | "unknown" = "clean";
  #answer: BranchAnswer | undefined;
  #transaction: XaTransaction | OrdinaryTransaction | undefined;
  #ownsSession = false;
  #barrier: Barrier | undefined;
  readonly #steps = new StepQueue();
  readonly #turns: Turns;
  readonly #dialect: Dialect;
  #queued = 0;
  // It belongs to the running command, if that command has no callback.
  #readAhead: ReadAhead | undefined;
  #preparedAt = 0;
  // An error explains why the server no longer has the transaction.
  #mayBeRolledBack = false;
  // A text of a transaction without a coordinator may have hidden a COMMIT.
  #mayHaveCommitted = false;
  #boundariesBeforeCall: number | undefined;
  #isolation: string | undefined;
  #commitsInBackground = false;
  #finished: Promise<void> | undefined;
  #released: Promise<void> | undefined;

  constructor(readonly resource: string, readonly lease: Lease, state: State, patterns: Patterns) {
    this.#state = state;
    this.#turns = new Turns(resource, state, this.#steps);
    this.#dialect = { patterns, findToken, isMysql: true };
    this.#view = this.#createView(lease.connection as Connection);
  }

  get isAttached(): boolean {
    return this.#status === "attached";
  }

  get needsTwoPhases(): boolean {
    return this.#xa !== undefined && !this.#xa.answer.readOnly && !this.#session.server.canCommitInOnePhase;
  }

  begin(enlist: () => Promise<unknown> | undefined): Promise<void> {
    const state = this.#state;
    return this.#steps.add(async () => {
      try {
        state.check();
        if (state.locks.length > 0) throw new TypeError("MySQL and MariaDB cannot check the token of a lock; lock a row in the transaction");
        if (state.snapshots) throw new TypeError(`MySQL and MariaDB do not support globalIsolation "${state.snapshots.level}"; use "read committed"`);
        if (this.#session.owner) throw new TypeError("the connection is in a transaction already; join each pool under one name");
        this.#session.owner = this;
        this.#ownsSession = true;
        await this.#probeSession();
        await state.race(Promise.resolve(enlist()));
        await state.watch(this.resource, this.#openTransaction());
      } catch (error) {
        throw state.failCall(this.resource, error);
      }
    });
  }

  assign(answer: BranchAnswer): void {
    const { resourcesWithoutGrant } = this.#state.settings;
    if (isGrantable(answer)) resourcesWithoutGrant.delete(this.resource);
    else if (this.#delegate) {
      resourcesWithoutGrant.add(this.resource);
      this.#state.failAt(this.resource, createError("40001", noGrant));
    }
    // This answer promotes a branch that has begun alone.
    if (this.#answer || this.#delegate) this.#enqueueWork(() => this.#lockAfterPromotion(answer));
    this.#answer ??= answer;
  }

  handle(): Connection {
    return this.#view;
  }

  client(): Connection {
    return this.#view;
  }

  execute(statement: string): Promise<unknown> {
    return runQuery(this.#view, statement);
  }

  readIsolation(): Promise<string | undefined> {
    this.#readAhead?.start();
    return this.#steps.add(() => this.#loadIsolation());
  }

  /** No constraint is deferred. */
  async checkConstraints(): Promise<void> {
    await this.#steps.add(() => this.#checkProcedures());
    this.#state.check();
  }

  publish(): never {
    throw new TypeError("MySQL and MariaDB have no outbox; publish at a PostgreSQL resource of the same transaction");
  }

  accept(command: Command): void {
    const refusal = this.#state.refuseNewWork(textOf(command));
    if (refusal) {
      endCommand(command, refusal);
      return;
    }
    this.#queued++;
    this.#readAhead?.start();
    const { borrowers, release } = holdBorrowers();
    const sender = findSender(this.resource, textOf(command) ?? "");
    this.#turns.add({
      sender,
      parameters: command.parameters,
      scan: () => (this.#turns.concerns(sender) ? new ScannedText(textOf(command) ?? "", this.#dialect) : undefined),
      run: () => onSettled(this.#executeCommand(command, borrowers), release),
    });
  }

  lose(error: Error): void {
    // Once the branch is prepared, it does not need its session. A failed step reports its own error.
    if (this.#status !== "open" || this.#finished) return;
    this.#state.recordError(this.resource, error);
    this.#state.failAt(this.resource, error);
  }

  drain(): Promise<unknown> {
    return this.#turns.drain();
  }

  /** Without a transaction id, it only gets ready for `commitPlainly`. */
  prepare(): Promise<void> {
    return this.#steps.add(async () => {
      const [state, xa] = [this.#state, this.#xa];
      await this.#checkProcedures();
      state.check();
      if (state.isTest || xa?.answer.readOnly) await this.#session.refresh();
      if (this.#delegate && state.id) await state.watch(this.resource, this.#delegate.insertRow(), "before prepare");
      else if (!xa || !state.id) await this.#transaction?.end();
      else if (!xa.answer.readOnly) await this.#prepareXa(xa);
    }).catch((error: unknown) => {
      this.#checkHiddenDeadlock(error);
      throw error;
    });
  }

  async commitPlainly(): Promise<void> {
    const session = this.#session;
    if (session.lost || !this.#transaction) throw abortedBy("", this.resource, session.lost);
    try {
      await this.#awaitCommit(session.run(this.#transaction.commitStatement));
    } catch (cause) {
      throw new InDoubtError(
        `the outcome of the commit at ${this.resource} is unknown, and it may have committed: ${describeError(cause)}; check the data`,
        { id: "", reason: "OUTCOME_UNKNOWN", cause },
      );
    }
    await this.#cleanUp();
  }

  checkGuard(): Promise<void> {
    return this.#steps.add(async () => {
      this.#state.check();
      await this.#delegate?.end();
    });
  }

  insertMarker(grant: Grant): Promise<void> {
    const state = this.#state;
    return this.#steps.add(async () => {
      state.check();
      await state.watch(this.resource, this.#requireDelegate().insertMarker(state.id, grant), "before prepare");
    });
  }

  async commitWithMarker(): Promise<Omit<DelegateVote, "branch">> {
    const delegate = this.#requireDelegate();
    let vote: Omit<DelegateVote, "branch">;
    try {
      vote = await this.#awaitCommit(delegate.commit());
    } catch (error) {
      return { vote: "VOTE_UNKNOWN", reason: `the commit of the marker is not confirmed: ${describeError(error)}` };
    }
    await this.#cleanUp();
    return vote;
  }

  async commitAttached(): Promise<boolean> {
    const commit = this.#steps.add(async () => this.isAttached && (await this.#endAttached("COMMIT", text.LATE_COMMIT_MILLIS)));
    this.#commitsInBackground = !(await endsWithin(cleanupTimeout, commit));
    return !this.#commitsInBackground && (await commit);
  }

  /** Leaves the session clean, attached or closed. */
  finish(): Promise<void> {
    return (this.#finished ??= (async () => {
      this.#turns.wake();
      // Only the session can prove that a waiting procedure has committed nothing.
      if (this.#delegate?.mayHaveCommitted && !(await endsWithin(killDelay, this.#steps.tail))) {
        await this.#session.interrupt();
        await endsWithin(cleanupTimeout, this.#steps.tail);
      }
      while (!(await endsWithin(killDelay, this.#steps.tail))) {
        if (this.#ownsSession && this.#session.isBusy && !this.evidence) await this.#session.kill();
      }
      if (this.#status === "open") await this.#cleanUp(() => this.#rollBack());
      if (this.#delegate?.mayHaveCommitted) this.#state.failHeuristically(this.resource, this.#state.failure, unprovenRollback);
    })());
  }

  release(outcome: Outcome): Promise<void> {
    this.#released ??= (async () => {
      await this.finish();
      // No commit can follow: the coordinator has rolled back, or this process will never ask it for the commit.
      if (this.isAttached && outcome.kind === "rolled back") await this.#endAttached("ROLLBACK", text.LATE_ROLLBACK_MILLIS);
      if (this.#status !== "clean" || (this.#transaction && this.#state.mayHaveSkippedCleanup)) this.#disconnect();
      if (this.#status === "clean" && this.#delegate?.needsRefresh) await this.#resetSession(() => this.#session.probe());
      if (this.#ownsSession) this.#session.owner = undefined;
      try {
        await runOutside(() => this.lease.release?.(outcome, this.#status !== "clean"));
      } catch (error) {
        emitWarning(`the connection to ${this.resource} could not be released`, error);
      }
    })();
    return this.#commitsInBackground ? Promise.resolve() : this.#released;
  }

  get #session(): Session {
    return Session.of(this.lease.connection as Connection);
  }

  get #xa(): XaTransaction | undefined {
    return this.#transaction instanceof XaTransaction ? this.#transaction : undefined;
  }

  get #delegate(): DelegateTransaction | undefined {
    return this.#transaction instanceof DelegateTransaction ? this.#transaction : undefined;
  }

  #requireDelegate(): DelegateTransaction {
    if (!this.#delegate) throw new Error(`the branch at ${this.resource} is not the delegate`);
    return this.#delegate;
  }

  /** Adds a step whose error fails the transaction before the next step. */
  #enqueueWork(step: () => Promise<unknown>): void {
    void this.#steps.add(step, (error: unknown) => this.#state.failAt(this.resource, error));
  }

  /** The program gets only this view, so its late statements cannot reach the connection's next user. */
  #createView(connection: Connection): Connection {
    const fail = () => void this.#state.failAt(this.resource, this.statementError ?? new Error("the program has closed the connection"));
    const hasQueue = () => this.#queued > 0;
    return overrideMembers(connection, {
      addCommand: (command: Command) => {
        if (isStatementClose(command) && this.#state.phase !== "open") return connection.addCommand(command);
        this.accept(command);
        return command;
      },
      prepare(this: Connection, options: unknown, callback?: Callback) {
        return connection.prepare.call(this, options, (error, statement) =>
          callback?.(error, statement && Object.create(statement, { _connection: { value: this } })));
      },
      // While a command is pending, mysql2 escapes values for each sql_mode that the command might set.
      get _command() {
        return connection._command ?? (hasQueue() ? {} : null);
      },
      // The end of the transaction releases the connection.
      _pool: null,
      release: () => undefined,
      end: (callback?: () => void) => callback?.(),
      destroy: fail,
      close: fail,
    });
  }

  /** Precedes the call to the coordinator, which a lone delegate does not need. */
  async #probeSession(): Promise<void> {
    const [state, session] = [this.#state, this.#session];
    if (state.isTest || state.isPart || state.delegate || this.#answer?.readOnly) return;
    if (!session.mayDelegate) {
      await state.watch(this.resource, this.#runOutsideTransaction(() => session.probe()));
      this.#status = "clean";
      state.check();
    }
    this.mayDelegate = session.mayDelegate && !state.settings.resourcesWithoutGrant.has(this.resource);
  }

  #createTransaction(answer: BranchAnswer | undefined): XaTransaction | OrdinaryTransaction {
    const [state, session, left] = [this.#state, this.#session, () => this.#state.left()];
    if (!this.mayDelegate || state.delegate || (answer && !isGrantable(answer))) {
      return answer ? new XaTransaction(session, answer, left) : new OrdinaryTransaction(session);
    }
    state.delegate = this;
    return new DelegateTransaction(session, answer, left);
  }

  async #openTransaction(): Promise<void> {
    const [state, session] = [this.#state, this.#session];
    const level = state.isolation ?? this.lease.isolation ?? (state.isIsolated ? "read committed" : undefined);
    if (state.isIsolated && level?.toLowerCase() !== "read committed") throw new TypeError(otherLevel);
    const answer = state.isTest ? { ...this.#answer, branch: 0, resource: this.resource, preparedName: `${randomUUID()}.test` } : this.#answer;
    const transaction = (this.#transaction = this.#createTransaction(answer));
    const modes = [level && `ISOLATION LEVEL ${level}`, answer?.readOnly && "READ ONLY"].filter(Boolean);
    this.#isolation = level;
    await this.#runOutsideTransaction(async () => {
      await transaction.admit(!state.id);
      if (modes.length > 0) await session.run(`SET TRANSACTION ${modes.join(", ")}`);
      await (this.#xa ? this.#bulk.begin(session, transaction.startStatement) : session.run(transaction.startStatement));
    });
    if (!this.#xa) await this.#bulk.begin(session, text.SET_GUARD);
    this.#status = "open";
    if (answer) await this.#delegate?.lock(answer);
    state.sessions.push({ resource: this.resource, session: session.server.session, joinedAt: this.#joinedAt });
    if (state.isIsolated && answer) this.#barrier = new Barrier(state, this.resource, answer.branch);
  }

  /** Runs statements that fail if the connection has an open transaction. */
  async #runOutsideTransaction(step: () => Promise<void>): Promise<void> {
    this.#status = "unknown";
    try {
      await step();
    } catch (cause) {
      if (![text.IN_TRANSACTION, text.OUTSIDE_XA, text.WRONG_XA_STATE].includes(errorNumber(cause))) throw cause;
      // The transaction belongs to the program, so it is neither committed nor rolled back.
      await this.#cleanUp();
      throw new TypeError(
        `the connection for ${this.resource} has an open transaction, but a branch must join before the first statement; end each ` +
          "transaction before you release its connection",
        { cause },
      );
    }
  }

  async #lockAfterPromotion(answer: BranchAnswer): Promise<void> {
    if (this.#status !== "open" || this.#state.failure) return;
    const before = this.#session.server;
    await (this.#xa ?? this.#delegate)?.lock(answer);
    this.#variables.recordOwnStatement(this.#session.server === before ? "assignment" : "query");
  }

  async #loadIsolation(): Promise<string | undefined> {
    this.#state.check();
    if (this.#isolation === undefined) this.#variables.recordOwnStatement("query");
    return (this.#isolation ??= await this.#session.readIsolation());
  }

  async #executeCommand(command: Command, borrowers: readonly Borrower[]): Promise<void> {
    const state = this.#state;
    const isMariaDb = !state.failure && this.#session.server.isMariaDb;
    const statements = split(textOf(command) ?? "", isMariaDb);
    const effect = findEffect(statements);
    const usage = this.#variables.describeUsage(statements, borrowers, isMariaDb);
    try {
      this.#checkCommand(command, statements, effect);
      // The branch keeps its level when the session's level changes, and the server shows only the session's level.
      if (statements.some((statement) => isCall(statement) || maySetIsolation(statement))) await this.#loadIsolation();
      if (!state.failure) await this.#bulk.override(this.#session, statements);
      if (!state.failure && (await this.#watchProcedures(statements, effect))) this.#variables.recordOwnStatement("query");
      if (!state.failure && isMariaDb) await this.#bulk.guard(this.#session, statements, effect);
      const replaced = !state.failure && statements.length > 0 && (await this.#variables.enter(usage));
      if (replaced) state.failByReplacedValue(this.resource, replaced);
      if (this.#barrier && statements.length > 0) await this.#barrier.beginStatement();
    } catch (error) {
      state.failAt(this.resource, error);
    }
    this.#queued--;
    const refusal = state.refuseIfFailed(textOf(command));
    if (refusal || isSkipped(command)) {
      this.#barrier?.endStatement();
      endCommand(command, refusal ?? null);
      return;
    }
    // The program goes on at once. If this branch still looked busy, another would wait twice for one statement.
    if (this.#barrier) command.once("end", () => this.#barrier?.endStatement());
    this.statementError = undefined;
    this.#variables.leave(usage, await this.#sendCommand(command, statements));
    await this.#checkResult(statements);
  }

  /** Returns the insert id of the command's first result. */
  async #sendCommand(command: Command, statements: string[]): Promise<unknown> {
    let insertId: unknown;
    command.once("result", (result?: { insertId?: unknown }) => (insertId = result?.insertId));
    if (!command.onResult && statements.length > 0) this.#readAhead = new ReadAhead(command, this.lease.connection as Connection);
    if (this.#queued > 0) this.#readAhead?.start();
    await this.#state.watch(this.resource, this.#session.send(command, (error) => this.#recordError(error, statements)));
    this.#readAhead = undefined;
    return insertId;
  }

  /** Reports whether its queries have replaced a result that the program may read. */
  async #watchProcedures(statements: string[], effect: number): Promise<boolean> {
    if (this.#delegate) return await this.#delegate.watchStatements(statements, effect, this.lease.connection as Connection);
    if (this.#boundariesBeforeCall !== undefined || effect !== text.CALLS) return false;
    this.#boundariesBeforeCall = await this.#session.countBoundaries();
    return true;
  }

  /** Fails the transaction for a command that could end the branch. */
  #checkCommand(command: Command, statements: string[], effect: number): void {
    if (!hasText(command) && !isStatementClose(command) && !("pingResponse" in command)) this.#failByStray("changeUser or reset");
    if (effect === text.XA) this.#failByStray("an XA statement");
    if (this.#delegate && effect === text.ENDS) this.#failByStray(strayEnd);
    if (this.#xa || this.#delegate) return;
    if (effect > text.PLAIN) this.#state.failWithoutName("run a statement that might commit");
    this.#mayHaveCommitted ||= statements.some(mayHideStatement);
  }

  /** A procedure's handler can hide that XA has rejected its BEGIN or ROLLBACK. Its work is then skipped, or is not undone. */
  async #checkProcedures(): Promise<void> {
    if (this.#boundariesBeforeCall === undefined || this.#state.failure) return;
    if ((await this.#session.countBoundaries()) !== this.#boundariesBeforeCall) this.#failByStray(hiddenEnd);
  }

  /** MariaDB has one error number for an implicit commit, and for any statement after a deadlock. The caller excludes the first cause. */
  #checkHiddenDeadlock(error: unknown): void {
    if (errorNumber(error) !== text.WRONG_XA_STATE || this.#boundariesBeforeCall === undefined) return;
    this.#state.failAt(this.resource, createError("40001", hiddenDeadlock, error));
  }

  #failByStray(what: string): void {
    // XA also rejects cleanup, such as SET autocommit = 1.
    this.#state.recordSkipped();
    this.#state.failWithAdvice(`the function has sent ${what} at ${this.resource}, but only the end of the function may end the transaction`);
  }

  /** Returns the error for the program, which can react before `#checkResult` has run. */
  #recordError(error: Error, statements: string[]): Error {
    const [state, number] = [this.#state, errorNumber(error)];
    if (findEffect(statements) === text.PLAIN) this.#checkHiddenDeadlock(error);
    if (number === text.WRONG_XA_STATE) this.#failByStray(strayEnd);
    if (number === text.IN_TRANSACTION) state.failWithAdvice(this.#barrier ? otherLevel : lateMode);
    const result = state.copyFailure() ?? error;
    this.statementError = error;
    this.#mayBeRolledBack = true;
    this.#delegate?.recordError(number);
    if (number > 0) state.recordError(this.resource, error);
    // After the end of the function, the program can no longer handle the error.
    if (text.FATAL.includes(number) || state.phase !== "open") state.failAt(this.resource, error);
    else if (!state.failure) state.databaseErrors.recordSuccess(this.resource);
    return result;
  }

  /** Throws if the transaction is no longer whole. */
  async #checkResult(statements: string[]): Promise<void> {
    const [error, commands] = [this.statementError, statements.map(parseSavepoint)];
    if (this.#state.failure) return;
    if (error) {
      // The work that the program wants undone would commit. Knex even ignores this error.
      if (commands.some((command) => command?.tag === "ROLLBACK")) throw error;
      if (await this.#session.tryRun(text.CHECK_IDLE, text.IN_TRANSACTION).catch(() => true)) throw error;
      this.#mayBeRolledBack = false;
      await this.#state.watch(this.resource, this.#bulk.check(this.#session, error));
    }
    for (const command of commands) this.#savepoints.record(error ? undefined : command);
  }

  async #prepareXa(xa: XaTransaction): Promise<void> {
    this.working = formatDuration(performance.now() - this.#joinedAt);
    // The row can wait for a backup's pending FLUSH TABLES WITH READ LOCK, which can wait for the rows of this branch.
    const evidence = await this.#state.watch(this.resource, xa.lock().then(() => xa.insertRow()), "before prepare");
    await this.#state.watch(this.resource, this.#endAndPrepare(xa, evidence), "prepare");
  }

  async #endAndPrepare(xa: XaTransaction, evidence: Evidence): Promise<void> {
    await xa.end();
    // After an error the branch may be prepared. Without a vote, the coordinator rolls it back.
    this.#status = "unknown";
    this.#preparedAt = performance.now();
    await xa.run("PREPARE");
    this.evidence = evidence;
    if (this.#session.server.detaches) await this.#cleanUp();
    else if (xa.answer.mayStayAttached) this.#status = "attached";
    else this.#disconnect(); // No other session can finish the branch while this session exists.
  }

  /** Waits for the statements that commit. After an error, it disconnects. */
  async #awaitCommit<T>(commit: Promise<T>): Promise<T> {
    this.#status = "unknown";
    try {
      if (!(await endsWithin(this.#state.left() + cleanupTimeout, commit))) throw new Error("the server did not answer");
      return await commit;
    } catch (error) {
      this.#disconnect();
      throw error;
    }
  }

  async #endAttached(verb: "COMMIT" | "ROLLBACK", limit: number): Promise<boolean> {
    const ended = this.#xa?.run(verb);
    // A backup can block the commit for long. A disconnect would detach the branch, so this wait has no limit.
    if (verb === "COMMIT") await Promise.allSettled([ended]);
    const hasEnded = await this.#cleanUp(() => ended);
    // The adapter may have seen the user lock, and its KILL would hit the connection's next user.
    if (performance.now() - this.#preparedAt >= limit) this.#disconnect();
    return hasEnded;
  }

  async #rollBack(): Promise<void> {
    const wasOpen = await this.#transaction?.rollBack();
    if (!wasOpen && (!this.#mayBeRolledBack || this.#mayHaveCommitted)) this.#state.failHeuristically(this.resource, this.#state.failure);
    // Another transaction may be open, or CHECK_IDLE may have set the level of the next transaction.
    if (!wasOpen || this.#mayBeRolledBack) await this.#session.run(text.ROLLBACK);
  }

  /** Runs the last step of the server's transaction, and resets the session. After an error it disconnects, and reports false. */
  async #cleanUp(end?: () => unknown): Promise<boolean> {
    const hasEnded = await this.#resetSession(async () => {
      await end?.();
      await this.#bulk.restore(this.#session);
      await this.#transaction?.resetSession();
    });
    if (this.#delegate?.isLate) this.#disconnect();
    return hasEnded;
  }

  async #resetSession(step: () => Promise<void>): Promise<boolean> {
    this.#status = "unknown";
    try {
      if (!(await endsWithin(cleanupTimeout, step()))) throw new Error("the server did not answer");
      this.#status = "clean";
      return true;
    } catch (error) {
      if (!this.#session.lost) emitWarning(`the session at ${this.resource} could not be reset, so its connection was closed`, error);
      this.#disconnect();
      return false;
    }
  }

  #disconnect(): void {
    this.#status = "unknown";
    this.#session.close();
  }
}

/** A read-only branch cannot write a marker. */
function isGrantable({ mayDelegate = false, readOnly }: BranchAnswer): boolean {
  return mayDelegate && !readOnly;
}
