// The transactions that a branch runs at the server, apart from delegate.ts. The Go package internal/mysql/xabranch explains XA.
import type { BranchAnswer, Evidence } from "../transport/api.js";
import * as text from "./branch-sql.js";
import { errorNumber } from "./mysql2.js";
import { createError } from "./server.js";
import type { Session } from "./session.js";
import { fillText } from "./text.js";

/** The user lock and the row of a branch that has a name from the coordinator. */
export class NamedBranch {
  // The prepared name as a literal. It also names the user lock.
  readonly #name: string;
  // The session's wait_timeout before LOCK, for as long as the branch has the lock.
  #waitTimeout: string | undefined;

  /** `left` returns the milliseconds until the timeout. */
  constructor(protected readonly session: Session, readonly answer: BranchAnswer, private readonly left: () => number) {
    if (!/^[\w.-]+\.\w+$/.test(answer.preparedName)) throw new Error("the coordinator has sent an invalid prepared name");
    this.#name = `'${answer.preparedName}'`;
  }

  /** Takes the user lock, and limits the time for which a paused process keeps its rows. It may be repeated. */
  async lock(): Promise<void> {
    if (this.#waitTimeout !== undefined || (await this.tryLock())) return;
    await this.session.refresh();
    if (!(await this.tryLock())) throw createError("XAE08", `another session runs the branch ${this.#name}`);
  }

  async unlock(): Promise<void> {
    if (this.#waitTimeout !== undefined) await this.session.run(fillText(text.UNLOCK, this.#name, this.session.server.database, this.#waitTimeout));
    this.#waitTimeout = undefined;
  }

  /** Writes the row that proves the branch's outcome. */
  async insertRow(template = text.INSERT_ROW, canRetry = true): Promise<Evidence> {
    const { session } = this;
    session.server.checkCanPrepare();
    try {
      const { insertId } = (await session.run(this.fillText(template))) as { insertId: number | string };
      return session.server.buildEvidence(String(insertId));
    } catch (error) {
      if (!canRetry || !text.BAD_SETTINGS.includes(errorNumber(error))) return await session.explainSetup(error);
    }
    await session.refresh();
    return await this.insertRow(template, false);
  }

  /** Fills a text whose first parameters are the name and the fingerprint. */
  fillText(template: string, ...more: (string | number)[]): string {
    return fillText(template, this.#name, this.session.server.fingerprint, ...more);
  }

  /** Reports false if the facts about the server are stale, or another session has the lock. */
  protected async tryLock(): Promise<boolean> {
    const { waitTimeout } = this.session.server;
    const idleLimit = Math.floor(this.left() / 1000) + text.IDLE_MARGIN_SECONDS;
    if (!(await this.session.tryRun(this.fillText(text.LOCK, waitTimeout, idleLimit), text.CHECK_FAILED))) return false;
    this.#waitTimeout = waitTimeout;
    return true;
  }
}

/**
 * The server rejects COMMIT, ROLLBACK and implicit commits within an XA branch.
 *
 *     alone     XA START, work, XA END, XA COMMIT ONE PHASE
 *     MariaDB   LOCK, XA START, work, INSERT_ROW, XA END, XA PREPARE, XA COMMIT, UNLOCK
 *     MySQL     LOCK, XA START, work, INSERT_ROW, XA END, XA PREPARE, UNLOCK
 *
 * A branch that began alone sends LOCK when a second resource joins. LOCK always precedes the row and XA PREPARE, so a free
 * user lock proves that a prepared branch is not attached.
 */
export class XaTransaction extends NamedBranch {
  // The last part of the name is the bqual.
  readonly #xid = `'${this.answer.preparedName.replace(/\.(?=\w+$)/, "','")}',${String(text.XID_FORMAT)}`;
  readonly startStatement = `XA START ${this.#xid}`;
  readonly commitStatement = `XA COMMIT ${this.#xid} ONE PHASE`;
  #hasEnded = false;

  /** Checks the server before the start. */
  async admit(isAlone: boolean): Promise<void> {
    const { session, answer } = this;
    const writer = answer.readOnly || answer.branch === 0 ? undefined : answer;
    if (!session.isIdentified(writer) || (!isAlone && !(await this.tryLock()))) await session.identify(writer);
    if (isAlone) return;
    await this.lock();
    if (writer) session.server.checkCanPrepare();
  }

  /** Ends the work. Throws unless the open transaction is the whole branch. */
  async end(): Promise<void> {
    await this.run("END");
    this.#hasEnded = true;
  }

  /** Rolls back, and reports whether the branch still existed. */
  async rollBack(): Promise<boolean> {
    const gone = [text.WRONG_XA_STATE, text.UNKNOWN_XID];
    // XA END also fails after a deadlock. XA ROLLBACK then succeeds.
    if (!this.#hasEnded) await this.session.tryRun(`XA END ${this.#xid}`, ...gone, ...text.FATAL);
    return await this.session.tryRun(`XA ROLLBACK ${this.#xid}`, ...gone, text.OUTSIDE_XA);
  }

  run(verb: "END" | "PREPARE" | "COMMIT" | "ROLLBACK"): Promise<unknown> {
    return this.session.run(`XA ${verb} ${this.#xid}`);
  }

  resetSession(): Promise<void> {
    return this.unlock();
  }
}

/**
 * The transaction of a lone branch that got no name from the coordinator. With an invented name, no coordinator would finish
 * a branch that a crash during its commit has left prepared.
 *
 * Outside XA, the server allows implicit commits. So the branch refuses statements that might commit, and a savepoint proves
 * at the end that the transaction is still the same.
 */
export class OrdinaryTransaction {
  readonly startStatement = "START TRANSACTION";
  readonly commitStatement = text.COMMIT;
  protected isGuardIntact = false;

  constructor(protected readonly session: Session) {}

  /** START TRANSACTION would commit an open transaction. */
  admit(): Promise<void> {
    return this.session.identify(undefined);
  }

  async end(): Promise<void> {
    await this.session.run(text.CHECK_GUARD);
    this.isGuardIntact = true;
  }

  async rollBack(): Promise<boolean> {
    const isSame = this.isGuardIntact || (await this.session.tryRun(text.CHECK_GUARD, text.UNKNOWN_SAVEPOINT));
    await this.session.run(text.ROLLBACK);
    return isSame;
  }

  resetSession(): Promise<void> {
    return Promise.resolve();
  }
}
