// The transaction of a branch whose database has opted in with `gavel init markers`. It needs no XA:
//
//     begin       SET autocommit = 0, START TRANSACTION, SET_GUARD
//     alone       work, CHECK_GUARD, COMMIT
//     delegate    LOCK at the promotion, work, CHECK_GUARD, INSERT_DELEGATE_ROW, the grant, INSERT_MARKER, COMMIT, UNLOCK
//
// The marker commits with the branch's work, and decides the whole transaction. Only this process can write it, so any failure
// before COMMIT is a proven rollback.
//
// The server allows implicit commits here. The branch refuses those that a text shows, and the guard reveals the others. With
// autocommit off, the work after a hidden commit or deadlock can still be rolled back.
import { describeError } from "../base/errors.js";
import type { BranchAnswer, Evidence, Grant } from "../transport/api.js";
import type { DelegateVote } from "../transport/service.js";
import * as text from "./branch-sql.js";
import { allowsSeveralStatements, errorNumber, serverStatus } from "./mysql2.js";
import type { Connection } from "./mysql2.js";
import { createError } from "./server.js";
import type { Session } from "./session.js";
import { mayHideStatement } from "./text.js";
import { NamedBranch, OrdinaryTransaction } from "./transactions.js";

const lostGuard = "the server has ended the transaction, for a ROLLBACK or a caught deadlock in a stored procedure";
// The client's own statements would replace the results that these statements read.
const readsResult = /^(?:SHOW|GET)\b|\b(?:ROW_COUNT|FOUND_ROWS)\s*\(/i;

export class DelegateTransaction extends OrdinaryTransaction {
  #named: NamedBranch | undefined;
  #evidence: Evidence | undefined;
  #markedAt = Infinity;
  #restoresAutocommit = false;
  // The count of possible commits before statements that may hide one, until it is compared with the count after them.
  #countBefore: number | undefined;
  #mayHaveCommitted = false;
  // An error, or the check of a procedure, explains a lost guard.
  #mayBeRolledBack = false;

  /** `left` returns the milliseconds until the timeout. */
  constructor(session: Session, private readonly answer: BranchAnswer | undefined, private readonly left: () => number) {
    super(session);
  }

  /** Reports whether the client cannot prove that a rollback has undone all work. */
  get mayHaveCommitted(): boolean {
    return !this.isGuardIntact && (this.#mayHaveCommitted || this.#countBefore !== undefined);
  }

  /** The next transaction does not identify the server, but it must notice a new position and the end of the opt-in. */
  get needsRefresh(): boolean {
    return this.#named !== undefined && this.session.mayDelegate;
  }

  /** The adapter may have waited for the marker's lock, and its KILL would hit the connection's next user. */
  get isLate(): boolean {
    return performance.now() - this.#markedAt >= text.LATE_COMMIT_MILLIS;
  }

  override async admit(): Promise<void> {
    const { session, answer } = this;
    if (answer && !session.server.isRegistered(answer)) await session.identify(answer);
    const status = session.isIdle ? serverStatus.autocommit : await session.readStatus();
    // START TRANSACTION would commit the open transaction. This statement throws the server's error for it.
    if (status & serverStatus.inTransaction) await session.run(text.CHECK_IDLE);
    if (!(status & serverStatus.autocommit)) return;
    await session.run("SET autocommit = 0");
    this.#restoresAutocommit = true;
  }

  /** Comes before each command of the program. Reports whether it has replaced a needed result, and throws if the transaction has ended. */
  async watchStatements(statements: string[], effect: number, connection: Connection): Promise<boolean> {
    if (effect >= text.HIDES || (allowsSeveralStatements(connection) && statements.some(mayHideStatement))) {
      if (this.#countBefore !== undefined) return false;
      await this.session.tryRun(text.SET_CALL_GUARD, text.NO_SAVEPOINTS);
      this.#countBefore = await this.session.countCommits();
      return true;
    }
    // The next statement may wait for a lock, and its session may then be killed. The counts are lost with the session.
    if (this.#countBefore === undefined || statements.every((statement) => readsResult.test(statement))) return false;
    if (await this.#checkCalls()) return statements.some((statement) => readsResult.test(statement));
    // A procedure may have turned autocommit on, and the next statement would then commit.
    if (!((await this.session.readStatus()) & serverStatus.inTransaction)) throw createError("40001", lostGuard);
    return true;
  }

  /** Takes the error number of a statement of the program. */
  recordError(number: number): void {
    this.#mayBeRolledBack ||= text.FATAL.includes(number) || text.CONFLICTS.includes(number);
  }

  /** Takes the user lock of the branch's name. It may be repeated. */
  lock(answer: BranchAnswer): Promise<void> {
    return this.#forgetOnError(async () => {
      this.session.server.checkRegistered(answer);
      await (this.#named ??= new NamedBranch(this.session, answer, this.left)).lock();
      this.session.server.checkCanPrepare();
    });
  }

  override async end(): Promise<void> {
    await super.end().catch((error: unknown) => {
      throw errorNumber(error) === text.UNKNOWN_SAVEPOINT ? createError("40001", lostGuard) : error;
    });
  }

  async insertRow(): Promise<void> {
    this.#evidence = await this.#forgetOnError(() => this.#requireName().insertRow(text.INSERT_DELEGATE_ROW));
  }

  /** Every failure is retryable: the next transaction identifies the server again, and may use XA. */
  insertMarker(id: string, { decision = "", at }: Grant): Promise<void> {
    return this.#forgetOnError(async () => {
      const statement = this.#requireName().fillText(text.INSERT_MARKER, `'${id}'`, `X'${Buffer.from(decision, "base64").toString("hex")}'`);
      if (!this.session.server.isRegistered({ at })) throw createError("40001", "the coordinator has granted the commit at another server");
      this.#markedAt = performance.now();
      const { affectedRows } = (await this.session.run(statement).catch(explainMarkerError)) as { affectedRows: number };
      if (affectedRows !== 1) throw createError("40001", "the server has not written the marker");
    });
  }

  /** Commits the marker, or throws if the outcome is unknown. A new session may have answered COMMIT, so only UNLOCK proves the vote. */
  async commit(): Promise<Omit<DelegateVote, "branch">> {
    const isCommitted = await this.session.tryRun(text.COMMIT, text.READ_ONLY);
    if (!isCommitted) await this.session.run(text.ROLLBACK);
    await this.#requireName().unlock();
    if (isCommitted) return { vote: "VOTE_COMMITTED", ...(this.#evidence && { evidence: this.#evidence }) };
    this.session.forgetIdentity();
    return { vote: "VOTE_NO", reason: "the server became read-only before the COMMIT", sqlstate: "40001" };
  }

  override async rollBack(): Promise<boolean> {
    this.isGuardIntact ||= await this.session.tryRun(text.CHECK_GUARD, text.UNKNOWN_SAVEPOINT);
    if (!this.isGuardIntact && this.#countBefore !== undefined) await this.#checkCalls();
    this.#mayHaveCommitted ||= !this.isGuardIntact && !this.#mayBeRolledBack;
    await this.session.run(text.ROLLBACK);
    return true; // `mayHaveCommitted` has the result, which is also valid after an error.
  }

  /** It must follow COMMIT or ROLLBACK, because autocommit would commit the open transaction. */
  override async resetSession(): Promise<void> {
    const { session } = this;
    await this.#named?.unlock();
    if (this.#restoresAutocommit) {
      await session.run("SET autocommit = 1");
      session.isIdle = true;
    }
  }

  /** Reports whether the call's guard was intact. It drops the savepoints that the procedures have set. */
  async #checkCalls(): Promise<boolean> {
    const isIntact = await this.session.tryRun(text.CHECK_CALL_GUARD, text.UNKNOWN_SAVEPOINT);
    this.#mayBeRolledBack ||= !isIntact;
    this.#mayHaveCommitted ||= !isIntact && (await this.session.countCommits()) !== this.#countBefore;
    this.#countBefore = undefined;
    return isIntact;
  }

  #requireName(): NamedBranch {
    if (!this.#named) throw new Error("the delegate has no name");
    return this.#named;
  }

  async #forgetOnError<T>(step: () => Promise<T>): Promise<T> {
    try {
      return await step();
    } catch (error) {
      this.session.forgetIdentity();
      throw error;
    }
  }
}

/** The result has no cause, because a library would take the server's error for an error of the program's data. */
function explainMarkerError(error: unknown): never {
  const reason = {
    [text.DUPLICATE_KEY]: "the coordinator has stopped waiting for it",
    [text.CHECK_FAILED]: "the server has changed, is read-only, or does not sync its logs",
  }[errorNumber(error)];
  throw createError("40001", `the marker could not be written: ${reason ?? describeError(error)}`);
}
