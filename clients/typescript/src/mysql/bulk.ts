// Keeps MariaDB from inserting in bulk, where an error undoes earlier statements. The Go package branchsql explains the steps.
import * as sql from "./branch-sql.js";
import { errorNumber } from "./mysql2.js";
import type { Session } from "./session.js";
import { compilePattern } from "./text.js";

const [setsChecks, setsForStatement] = [compilePattern(sql.SETS_CHECKS), compilePattern(sql.SETS_FOR_STATEMENT)];
const [mayWrite, readsRowCount] = [compilePattern(sql.MAY_WRITE), compilePattern(sql.READS_ROW_COUNT)];

export class BulkInserts {
  // A text may have turned unique_checks off.
  #needsOverride = false;
  #isOverridden = false;
  // SET_BULK_GUARD has preceded the last text.
  #hasGuard = false;

  /** Runs a statement that begins the branch, and leaves unique_checks on. */
  async begin(session: Session, statement: string): Promise<void> {
    if (await session.tryRun(sql.REQUIRE_CHECKS + statement, sql.CHECK_FAILED)) return;
    this.#needsOverride = true;
    await this.override(session, []);
    await session.run(statement);
  }

  /** Turns unique_checks on, if an earlier text may have turned it off. It must precede each text of the program. */
  async override(session: Session, statements: string[]): Promise<void> {
    this.#hasGuard = false;
    if (!this.#needsOverride || statements.some((statement) => readsRowCount.test(statement))) return;
    await session.run(sql.OVERRIDE_CHECKS);
    [this.#needsOverride, this.#isOverridden] = [false, true];
  }

  /** Prepares for a text that sets unique_checks. */
  async guard(session: Session, statements: string[], effect: number): Promise<void> {
    if (!statements.some((statement) => setsChecks.test(statement))) return;
    const isLone = statements.length === 1 && effect < sql.HIDES && setsForStatement.test(statements[0] ?? "");
    this.#needsOverride ||= !isLone;
    if (statements.some((statement) => readsRowCount.test(statement))) return;
    if (!isLone) await this.restore(session);
    if (effect < sql.HIDES && statements.filter((statement) => mayWrite.test(statement)).length === 1) {
      this.#hasGuard = await session.tryRun(sql.SET_BULK_GUARD, sql.NO_SAVEPOINTS);
    }
  }

  /** Gives the session the program's setting again. */
  async restore(session: Session): Promise<void> {
    if (this.#isOverridden) await session.run(sql.RESTORE_CHECKS);
    this.#isOverridden = false;
  }

  /** Throws if the error of the last text has undone earlier work. */
  async check(session: Session, error: Error): Promise<void> {
    if (!this.#hasGuard || !sql.BULK_ERRORS.includes(errorNumber(error))) return;
    await session.run(sql.CHECK_BULK_GUARD).catch((failure: unknown) => {
      throw errorNumber(failure) > 0 ? new Error(`${sql.BULK_UNDONE}; the error was: ${error.message}`, { cause: error }) : failure;
    });
  }
}
