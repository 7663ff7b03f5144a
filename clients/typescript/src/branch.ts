import type { Lease, Outcome } from "./adapters/lease.js";
import { runWith } from "./context.js";
import type { Context } from "./context.js";
import type { BranchAnswer } from "./coordinators.js";
import { sqlstate, warn } from "./errors.js";
import { Guard } from "./guard.js";
import type { Owner } from "./guard.js";
import { locate } from "./locate.js";
import type { Client, PgClient, Query } from "./pg.js";
import { grace } from "./session.js";
import type { Report, Session } from "./session.js";
import type { State } from "./state.js";
import * as sql from "./statements.js";
import { endsWithin, handled } from "./time.js";

// The SQLSTATE of SET TRANSACTION after the snapshot was taken.
const tooLateToSet = "25001";
const savepoints = ["SAVEPOINT", "RELEASE", "ROLLBACK"];
// The command tags of statements that take no snapshot.
const withoutSnapshot = new Set(["SET", "RESET", "SHOW", "SET CONSTRAINTS", "LOCK TABLE", ...savepoints]);

/**
 * The work of one transaction on one client of pg. Its steps run one after the other, and each answer is judged before
 * the next statement is sent:
 *
 *     begin ──▶ statements of the program ──▶ prepare ──▶ finish ──▶ release
 *       └───────────────┴── the transaction fails ──────────▲
 */
export class Branch implements Owner {
  guard: Guard | undefined;
  /** Set when the branch is prepared. */
  evidence: sql.Evidence | undefined;
  readonly #state: State;
  #answer: BranchAnswer | undefined;
  #tail: Promise<unknown> = Promise.resolve();
  // The client is proven to be this branch's alone, so a ROLLBACK harms no other work.
  #isPinned = false;
  // No statement of the program would have taken the snapshot yet.
  #isOpening = true;
  // The statements that begin the branch again, for as long as it has only changed settings and locked tables.
  #restart: string[] | undefined;
  // A ROLLBACK has run. Its tag does not tell whether that was to a savepoint.
  #isDoubtful = false;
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
    else void this.#enqueue(() => this.#execute(query).catch((error: unknown) => this.#state.failAt(this.resource, error)));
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
      const { tags, warnings, rows } = await this.#run(sql.prepareBranch(this.#branch, true));
      if (this.#branch.readOnly) return;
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
    if (this.#state.hasRetries && !canRestart) {
      throw new TypeError("a retry would lose the work before join: with retries, a client must join before its BEGIN");
    }
    let level = this.#state.isolation ?? this.lease.isolation;
    if (this.lease.isBegun) level ??= (await this.#run(["SHOW transaction_isolation"])).rows[0]?.[0] ?? undefined;
    const begin = ["BEGIN", ...sql.setIsolation(level)];
    const locks = this.#state.locks.filter((lock) => !lock.raised.has(this.resource));
    if (locks.length > 0 && !this.#branch.readOnly) {
      if (!canRestart) throw new TypeError("under a lock, a client must join before its BEGIN");
      await this.#run([...(isOpen ? ["ROLLBACK"] : []), ...sql.raiseFences(locks, this.#state.left())], true);
      for (const lock of locks) lock.raised.add(this.resource);
    }
    try {
      await this.#run([...(this.#session.status === "I" ? begin : begin.slice(1)), ...this.#guardStatements()]);
    } catch (error) {
      // A failover may have lost the token.
      for (const lock of this.#state.locks) lock.raised.delete(this.resource);
      throw error;
    }
    if (this.#session.status !== "T") throw new TypeError("the connection keeps no transaction open");
    if (canRestart) this.#restart = ["ROLLBACK", ...begin];
  }

  #guardStatements(): string[] {
    return sql.guardBranch(this.#state.id, this.#branch, this.#state.left(), this.#state.locks);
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

  /** Runs a query of the program. */
  async #execute(query: Query): Promise<void> {
    const restart = this.#restart;
    const { text } = query;
    // The guard has taken the snapshot, so SET TRANSACTION works only if the branch begins again with it.
    const canRepeat = restart !== undefined && typeof text === "string" && query.callback !== undefined;
    let report = await this.#send(query, canRepeat);
    if (canRepeat && sqlstate(report?.error) === tooLateToSet) report = await this.#repeat(query, restart);
    if (!this.#isOpening) return;
    const tags = report?.tags ?? [];
    const firstRead = tags.findIndex((tag) => !withoutSnapshot.has(tag));
    this.#isOpening = firstRead < 0;
    // The guard must not be set within a savepoint.
    const canReplay = report && !report.error && this.#isOpening && !tags.some((tag) => savepoints.includes(tag));
    this.#restart = canRepeat && canReplay ? [...restart, `${text}\n`] : undefined;
    const leading = firstRead < 0 ? tags : tags.slice(0, firstRead);
    if (leading.includes("LOCK TABLE") && !report?.error) await this.#renewSnapshot();
  }

  /** Makes the branch see what was committed before its LOCK TABLE. */
  async #renewSnapshot(): Promise<void> {
    const level = (await this.#run(["SHOW transaction_isolation"])).rows[0]?.[0];
    if (level === "read committed" || level === "read uncommitted") return;
    if (!this.#restart) {
      throw new Error(
        "above READ COMMITTED, LOCK TABLE must come before the snapshot that join takes: join before the client's " +
          "BEGIN, and send LOCK TABLE alone and outside of savepoints; or send it before join",
      );
    }
    await this.#run([...this.#restart, ...this.#guardStatements()]);
  }

  async #repeat(query: Query, restart: string[]): Promise<Report | undefined> {
    await this.#run(restart).catch((error: unknown) => this.#state.failAt(this.resource, error));
    const report = await this.#send(query, false);
    // No statement may follow an error, not even a COMMIT, because the guard is missing.
    await this.#run(this.#guardStatements()).catch((error: unknown) => {
      throw report?.error ?? error;
    });
    return report;
  }

  /** Returns undefined if the query was refused. With `canRepeat`, the program does not see SQLSTATE 25001. */
  async #send(query: Query, canRepeat: boolean): Promise<Report | undefined> {
    const refusal = this.#state.copyFailure();
    if (refusal) {
      this.guard?.refuse(query, refusal);
      return undefined;
    }
    const handleError = query.handleError.bind(query);
    query.handleError = (error, connection) => {
      if (canRepeat && sqlstate(error) === tooLateToSet) {
        query.handleError = handleError;
        return;
      }
      // The transaction reports these errors too.
      if (this.#state.failure ?? sqlstate(error)) this.guard?.silence(query);
      handleError(this.#state.copyFailure() ?? error, connection);
    };
    const wasHealthy = this.#session.status === "T";
    const report = await this.#state.watch(this.resource, this.#session.send(query));
    if (wasHealthy) this.#error = report.error;
    await this.#judge(report).catch((error: unknown) => this.#state.failAt(this.resource, error));
    return report;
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
    this.#isDoubtful ||= tags.includes("ROLLBACK");
    if (isOver || (await this.#isReplaced())) {
      throw new Error("a COMMIT or ROLLBACK has ended the work before the end of the function", { cause: error });
    }
  }

  /** Reports whether the open transaction is no longer the branch, as after ROLLBACK AND CHAIN. */
  async #isReplaced(): Promise<boolean> {
    if (!this.#isDoubtful || this.#session.status !== "T") return false;
    this.#isDoubtful = false;
    return (await this.#run([sql.showBranch])).rows[0]?.[0] !== this.#branch.preparedName;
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
