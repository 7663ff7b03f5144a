import type { Lease, Outcome } from "./adapters/lease.js";
import { Barrier } from "./barrier.js";
import { runWith } from "./context.js";
import type { Context } from "./context.js";
import type { BranchAnswer } from "./coordinators.js";
import { sqlstate, warn } from "./errors.js";
import { Guard } from "./guard.js";
import type { Owner } from "./guard.js";
import { locate } from "./locate.js";
import { Lead } from "./opening.js";
import { textOf } from "./pg.js";
import type { Client, PgClient, Query } from "./pg.js";
import { grace } from "./session.js";
import type { Report, Session } from "./session.js";
import type { State } from "./state.js";
import * as sql from "./statements.js";
import { endsWithin, handled } from "./time.js";

// The SQLSTATE of a SET TRANSACTION that comes too late.
const snapshotTaken = "25001";
const tooLate =
  "SET TRANSACTION, and LOCK TABLE above READ COMMITTED, must come before the snapshot that join takes: send them first, " +
  "or before join";
const otherLevel =
  'globalIsolation runs each branch at READ COMMITTED, and this one has another level: remove that, or pass globalIsolation: "none"';

/** Explains an error that the server has raised because of the guard. */
function adviceFor(error: Error, isLateMode: boolean): string | undefined {
  if (sqlstate(error) === sql.guardTripped && error.message.includes("gavel.only_gavel_may_commit")) {
    return "the function has sent a COMMIT, but only the end of the function may commit: leave it out, or use a savepoint";
  }
  return isLateMode && sqlstate(error) === snapshotTaken ? tooLate : undefined;
}

/**
 * The work of one transaction on one client of pg. Its steps run one after the other, and each answer is judged before
 * the next statement is sent:
 *
 *     begin ──▶ statements of the program ──▶ prepare ──▶ finish ──▶ release
 *       └───────────────┴── the transaction fails ──────────▲
 *
 * The guard's cursor takes the snapshot. Where that is too early, a transaction that began at the join begins again
 * without the cursor, and one that was open before joins without it. Both get it before the first statement that is not
 * one of a `Lead`.
 */
export class Branch implements Owner {
  guard: Guard | undefined;
  /** Set when the branch is prepared. */
  evidence: sql.Evidence | undefined;
  /** The branch has voted without a PREPARE. It stays open, so its locks outlast the commits of the others. */
  isReader = false;
  readonly #state: State;
  #answer: BranchAnswer | undefined;
  #barrier: Barrier | undefined;
  #tail: Promise<unknown> = Promise.resolve();
  // The client is proven to be this branch's alone, so a ROLLBACK harms no other work.
  #isPinned = false;
  // No statement of the program would have taken the snapshot yet.
  #isOpening = true;
  // The cursor that makes a COMMIT fail is declared. The opening does not end without it.
  #hasCursor = false;
  // The cursor may be within a savepoint of the program, and a rollback to that would remove it.
  #isNested = false;
  // The session's application_name, once the branch has replaced that by its tag.
  #application: string | undefined;
  // The level is above READ COMMITTED. It is known with the cursor.
  #keepsSnapshot = false;
  // The statements that begin the branch again, for as long as it has only changed settings and locked tables.
  #restart: string[] | undefined;
  // It is for the next guard.
  #history: sql.History = "nothing";
  // A ROLLBACK has run. Its tag does not tell whether that was to a savepoint.
  #isDoubtful = false;
  // A command tag has shown a changed row.
  #hasWritten = false;
  // The error that has left the transaction in its failed state.
  #error: Error | undefined;
  #finished: Promise<void> | undefined;
  #released: Promise<void> | undefined;

  constructor(readonly resource: string, readonly lease: Lease, state: State) {
    this.#state = state;
  }

  /** Takes the client at once if that is possible, so a statement that does not wait for `join` still comes after BEGIN. */
  begin(enlist: () => Promise<BranchAnswer>): Promise<void> {
    const pinned = handled(this.#pin());
    return this.#enqueue(async () => {
      try {
        await this.#state.race(pinned);
        this.#answer = await this.#state.race(enlist());
        await this.#state.race(this.#session.idle());
        await this.#open();
      } catch (error) {
        // The failure must be known before the next step.
        throw this.#state.failCall(this.resource, error);
      }
    });
  }

  /** Returns the lease's connection, bound to this branch. */
  handle(): PgClient {
    return this.#bind(this.lease.connection);
  }

  /** Returns the client below all libraries, bound to this branch. */
  client(): PgClient {
    if (!this.guard) throw new TypeError(`the join at ${this.resource} has not ended; await tx.join first`);
    return this.#bind(this.guard.client as unknown as PgClient);
  }

  accept(query: Query): void {
    const refusal = this.#state.refuseNewWork();
    if (refusal) this.guard?.refuse(query, refusal);
    else void this.#enqueue(() => this.#executeAfterBarrier(query).catch((error: unknown) => this.#state.failAt(this.resource, error)));
  }

  isEnding({ ending }: Context): boolean {
    return ending === this.lease && this.#released !== undefined;
  }

  lose(error: Error): void {
    // Once the branch is prepared, it does not need its session.
    if (!this.evidence && !this.#finished) this.#state.failAt(this.resource, error);
  }

  /** Waits for the statements that were accepted. */
  async drain(): Promise<void> {
    await this.#tail;
  }

  prepare(): Promise<void> {
    return this.#enqueue(async () => {
      if (this.#session.status === "E" && this.#error) throw this.#error;
      if (!this.#hasCursor) await this.#arm([]);
      if (this.#branch.readOnly) {
        await this.#run([sql.checkBranch(this.#branch)]);
        return;
      }
      const mustPrepare = this.#hasWritten || this.#state.locks.length > 0 || this.#state.isIsolated;
      this.isReader = !mustPrepare && (await this.#run([sql.sealReader])).rows.length > 0;
      if (this.isReader) return;
      const { tags, warnings, rows } = await this.#run(sql.prepareBranch(this.#branch, true));
      const warning = warnings.get(tags.indexOf("PREPARE TRANSACTION"));
      if (warning !== undefined) throw new Error(`a standby may lack the prepared branch: ${warning}`);
      this.evidence = sql.parseEvidence(rows);
    });
  }

  /** Leaves the session outside a transaction, or closed. A prepared branch stays prepared. */
  finish(): Promise<void> {
    return (this.#finished ??= (async () => {
      if (this.#isPinned) await this.#session.interrupt();
      await this.#tail;
      if (this.#isPinned) await this.#rollBack();
    })());
  }

  /** Finishes the branch, and gives its connection back. */
  release(outcome: Outcome): Promise<void> {
    return (this.#released ??= (async () => {
      if (this.isReader && outcome.kind === "committed") await this.#commitReader();
      await this.finish();
      const isBroken = this.guard?.session.lost !== undefined;
      // Without a pin nothing was rolled back here, so the library's own ROLLBACK must reach the server.
      if (!this.#isPinned) this.guard?.detach(this);
      try {
        const released = runWith({ ending: this.lease }, () => Promise.resolve(this.lease.release?.(outcome, isBroken)));
        if (!(await endsWithin(grace, released))) throw new Error("the library did not end its transaction");
      } catch (error) {
        if (this.#isPinned) await this.#session.close(`the transaction at ${this.resource} could not be released`, error);
        else warn(`the connection to ${this.resource} could not be released`, error);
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

  #bind(connection: PgClient): PgClient {
    return new Proxy(connection, {
      get: (target, key) => {
        const value: unknown = Reflect.get(target, key);
        if (typeof value !== "function" || key === "constructor") return value;
        // The end of the transaction releases the client. Later, `release` would be that of its next user.
        if (key === "release") return () => undefined;
        return (...args: unknown[]) => runWith({ sender: this }, (): unknown => value.apply(target, args));
      },
    });
  }

  #enqueue<T>(step: () => Promise<T>): Promise<T> {
    const result = this.#tail.then(step);
    this.#tail = result.catch(() => undefined);
    return result;
  }

  async #pin(): Promise<void> {
    const clients = new Set<Client>();
    await locate(this.lease.connection, this.lease.isBegun ? 1 : 2, (client) => {
      if (clients.add(client).size > 1 || this.#finished) return;
      const guard = Guard.of(client);
      if (!guard.attach(this)) return;
      this.guard = guard;
      if (this.lease.isLent) this.#state.scope.lent.set(guard, this);
    });
    if (clients.size === 0) {
      throw new TypeError(
        "the connection does not lead to a client of pg 8. For another driver, use beginStatements and " +
          "prepareStatements; if pg is bundled, pass it: new Gavel({ pg })",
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

  async #open(): Promise<void> {
    if (this.#session.status === undefined) await this.#run([""]);
    const isOpen = this.#session.status !== "I";
    if (this.lease.isBegun && !isOpen) throw new TypeError("the library has not begun a transaction on its connection");
    // Work that the program did before join becomes a part of the branch, so that transaction cannot begin again.
    const canRestart = !isOpen || this.lease.isBegun === true;
    if (!canRestart) this.#history = "queries";
    if (this.#state.hasRetries && !canRestart) {
      throw new TypeError("a retry would lose the work before join: with retries, a client must join before its BEGIN");
    }
    let level = this.#state.isolation ?? this.lease.isolation;
    if (this.lease.isBegun) level ??= await this.#show([], "transaction_isolation");
    if (this.#state.isIsolated) {
      level ??= isOpen ? await this.#show([], "transaction_isolation") : "read committed";
      if (!/^read /i.test(level)) throw new TypeError(otherLevel);
      this.#barrier = new Barrier(this.#state, this.resource, this.#branch.branch, !canRestart);
    }
    const begin = ["BEGIN", ...sql.setIsolation(level)];
    const locks = this.#state.locks.filter((lock) => !lock.raised.has(this.resource));
    if (locks.length > 0 && !this.#branch.readOnly) {
      if (!canRestart) throw new TypeError("under a lock, a client must join before its BEGIN");
      await this.#run([...(isOpen ? ["ROLLBACK"] : []), ...sql.raiseFences(locks, this.#state.left())], true);
      for (const lock of locks) lock.raised.add(this.resource);
    }
    try {
      const first = this.#session.status === "I" ? begin : begin.slice(1);
      await (canRestart || this.#state.locks.length > 0 ? this.#arm(first) : this.#postponeCursor(first));
    } catch (error) {
      // A failover may have lost the token.
      for (const lock of this.#state.locks) lock.raised.delete(this.resource);
      throw error;
    }
    if (this.#session.status !== "T") throw new TypeError("the connection keeps no transaction open");
    // The name comes before any savepoint of the program.
    if (canRestart) this.#restart = ["ROLLBACK", ...begin, sql.nameBranch(this.#branch)];
  }

  /** Runs statements, and declares the cursor. */
  async #arm(first: string[]): Promise<void> {
    const { id, locks } = this.#state;
    const guard = sql.guardBranch(id, this.#branch, this.#state.left(), locks, this.#history);
    if (this.#application !== undefined) guard.push(sql.untagSession(this.#state.id, this.#application));
    this.#keepsSnapshot = !(await this.#show([...first, ...guard], "transaction_isolation")).startsWith("read ");
    this.#hasCursor = true;
    this.#history = "nothing";
    if (this.#keepsSnapshot && this.#barrier) throw this.#state.failWithAdvice(otherLevel);
  }

  /** Runs statements, and gives the branch its name, a tag and the limit for a paused process. That takes no snapshot. */
  async #postponeCursor(first: string[]): Promise<void> {
    const shown = await this.#show(first, sql.idleLimit);
    const marks = [sql.nameBranch(this.#branch), sql.limitIdleTime(shown, this.#state.left())];
    await this.#tagSession(marks);
  }

  /** Runs statements, and replaces the session's name by the tag. */
  async #tagSession(first: string[]): Promise<void> {
    const name = await this.#show(first, "application_name");
    if (name === sql.tagOf(this.#state.id)) return;
    this.#application = name;
    await this.#run([sql.nameSession(sql.tagOf(this.#state.id))]);
  }

  /** Runs statements, and returns a setting. */
  async #show(first: string[], setting: string): Promise<string> {
    return (await this.#run([...first, `SHOW ${setting}`])).rows.at(-1)?.[0] ?? "";
  }

  /** Runs statements of this package. With `mustReplicate`, a warning at the last one is an error. */
  async #run(statements: string[], mustReplicate = false): Promise<Report> {
    this.#state.check();
    const report = await this.#state.watch(this.resource, this.#session.run(...statements));
    if (report.error) throw report.error;
    const warning = mustReplicate ? report.warnings.get(statements.length - 1) : undefined;
    if (warning !== undefined) throw new Error(`a standby may lack the token of the lock: ${warning}`);
    return report;
  }

  async #executeAfterBarrier(query: Query): Promise<void> {
    const barrier = this.#barrier;
    if (!barrier) return this.#execute(query);
    try {
      await barrier.beginStatement();
    } catch (error) {
      this.guard?.refuse(query, this.#state.copyFailure() ?? (error as Error));
      throw error;
    }
    // The program goes on at once. If this branch still looked busy, another would wait twice for one statement.
    const handleReadyForQuery = query.handleReadyForQuery.bind(query);
    query.handleReadyForQuery = (connection) => {
      barrier.endStatement();
      handleReadyForQuery(connection);
    };
    try {
      await this.#execute(query);
    } finally {
      barrier.endStatement();
    }
  }

  /** Runs a query of the program. */
  async #execute(query: Query): Promise<void> {
    if (!this.#isOpening) {
      await this.#send(query);
      return;
    }
    let lead: Lead;
    const restart = this.#restart;
    try {
      lead = new Lead(textOf(query, this.guard?.client) ?? "SELECT");
      const first = lead.beforeCursor(this.#isNested);
      const isEarly = lead.setsMode || (this.#keepsSnapshot && (lead.locks || lead.hasSavepoint || lead.hasQuery));
      if (restart && this.#hasCursor && isEarly) {
        this.#hasCursor = false;
        this.#history = "leads";
        await (first?.length === 0 ? this.#run(restart) : this.#postponeCursor(restart));
      }
      if (lead.locks && this.#hasCursor && this.#keepsSnapshot) this.#state.failAt(this.resource, new Error(tooLate));
      // A failed transaction cannot commit, with or without the cursor.
      if (!this.#hasCursor && first && this.#session.status === "T") await this.#arm(first);
      if (!this.#hasCursor && lead.readsName && this.#session.status === "T") {
        await this.#run([sql.nameSession(this.#application ?? "")]);
      }
      if (lead.hasQuery && !this.#hasCursor) this.#history = "queries";
      this.#isNested ||= lead.hasSavepoint || (lead.hasQuery && !this.#hasCursor);
    } catch (error) {
      this.guard?.refuse(query, this.#state.copyFailure() ?? (error as Error));
      throw error;
    }
    await this.#send(query, lead.setsMode && this.#hasCursor);
    this.#restart = restart && this.#session.status === "T" && !lead.hasQuery ? [...restart, ...lead.undone] : undefined;
    this.#isOpening = !(lead.hasQuery && this.#hasCursor);
    if (!this.#hasCursor && this.#session.status === "T") await this.#tagSession([]);
  }

  /** With `isLateMode`, the query has a SET TRANSACTION after the snapshot. */
  async #send(query: Query, isLateMode = false): Promise<void> {
    const refusal = this.#state.copyFailure();
    if (refusal) {
      this.guard?.refuse(query, refusal);
      return;
    }
    const handleError = query.handleError.bind(query);
    query.handleError = (error, connection) => {
      const advice = adviceFor(error, isLateMode);
      if (advice) this.#state.failAt(this.resource, new Error(advice, { cause: error }));
      // The transaction reports these errors too.
      if (this.#state.failure ?? sqlstate(error)) this.guard?.silence(query);
      handleError(this.#state.copyFailure() ?? error, connection);
    };
    const wasHealthy = this.#session.status === "T";
    const report = await this.#state.watch(this.resource, this.#session.send(query));
    if (wasHealthy) this.#error = report.error;
    await this.#judge(report).catch((error: unknown) => this.#state.failAt(this.resource, error));
  }

  /** Fails the transaction if a query has ended the branch. */
  async #judge({ tags, error }: Report): Promise<void> {
    const isOver = this.#session.status === "I";
    // The guard's cursor keeps a COMMIT from completing. After a ROLLBACK in the same text it is gone, and then the end
    // of the text commits too.
    const hasCommitted =
      tags.includes("COMMIT") || tags.includes("PREPARE TRANSACTION") || (isOver && !error && tags.at(-1) !== "ROLLBACK");
    if (hasCommitted) this.#state.failHeuristically(this.resource, error);
    if (this.#session.lost) throw error ?? this.#session.lost;
    this.#hasWritten ||= tags.some((tag) => /^(?:INSERT 0|UPDATE|DELETE|MERGE) [1-9]/.test(tag));
    this.#isDoubtful ||= tags.includes("ROLLBACK");
    if (isOver || (await this.#isReplaced())) {
      throw new Error("a COMMIT or ROLLBACK has ended the work before the end of the function", { cause: error });
    }
    if (this.#isNested && this.#hasCursor && tags.includes("ROLLBACK") && this.#session.status === "T") {
      if ((await this.#run([sql.findCursor])).rows.length === 0) await this.#arm([]);
    }
  }

  /** Reports whether the open transaction is no longer the branch, as after ROLLBACK AND CHAIN. */
  async #isReplaced(): Promise<boolean> {
    if (!this.#isDoubtful || this.#session.status !== "T") return false;
    this.#isDoubtful = false;
    return (await this.#run([sql.showBranch])).rows[0]?.[0] !== this.#branch.preparedName;
  }

  /** A rollback would drop the reader's notifications and its settings for the session. */
  async #commitReader(): Promise<void> {
    const commit = this.#session.run("CLOSE gavel_guard", "COMMIT");
    const error = (await endsWithin(grace, commit)) ? (await commit).error : new Error("the server did not answer");
    if (!error) return;
    const branch = `its branch at ${this.resource}, which only read`;
    warn(`transaction ${this.#state.id} is committed, but ${branch}, may have lost its locks early`, error);
  }

  async #rollBack(): Promise<void> {
    const session = this.#session;
    try {
      if (session.lost) throw session.lost;
      if (session.status === "I") return;
      const rollback = session.run("ROLLBACK");
      if (!(await endsWithin(grace, rollback))) throw new Error("the server did not answer");
      const { error } = await rollback;
      if (error) throw error;
    } catch (error) {
      await session.close(`the rollback at ${this.resource} failed`, error);
    }
  }
}
