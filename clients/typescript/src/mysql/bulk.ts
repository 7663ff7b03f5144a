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
  // A procedure may have turned the checks off.
  #hasCalled = false;
  // The statement that judges an error of the last text.
  #check: string | undefined;

  /** Runs a statement that begins the branch, and leaves unique_checks on. */
  async begin(session: Session, statement: string): Promise<void> {
    if (await session.tryRun(sql.REQUIRE_CHECKS + statement, sql.CHECK_FAILED)) return;
    this.#needsOverride = true;
    await this.override(session, []);
    await session.run(statement);
  }

  /** Turns unique_checks on, if an earlier text may have turned it off. It must precede each text of the program. */
  async override(session: Session, statements: string[]): Promise<void> {
    if (!this.#needsOverride || readsRowCount.test(statements[0] ?? "")) return;
    await session.run(sql.OVERRIDE_CHECKS);
    [this.#needsOverride, this.#isOverridden] = [false, true];
  }

  /** Prepares for a text that may set unique_checks. At MariaDB, it must precede each text of the program. */
  async guard(session: Session, statements: string[], effect: number): Promise<void> {
    this.#hasCalled ||= effect === sql.CALLS;
    this.#check = this.#hasCalled ? sql.CHECK_CALL_BULKS : undefined;
    if (!statements.some((statement) => setsChecks.test(statement))) return;
    const isLone = statements.length === 1 && effect < sql.HIDES && setsForStatement.test(statements[0] ?? "");
    this.#needsOverride ||= !isLone;
    if (readsRowCount.test(statements[0] ?? "")) return;
    if (!isLone) await this.restore(session);
    const writes = statements.filter((statement) => mayWrite.test(statement)).length;
    const hasGuard = writes !== 0 && (await session.tryRun(sql.SET_BULK_GUARD, sql.NO_SAVEPOINTS));
    if (hasGuard && effect < sql.HIDES && writes === 1) {
      this.#check = sql.CHECK_BULK_GUARD;
    } else if (writes > 0) {
      await session.run(sql.COUNT_BULKS);
      this.#check = sql.CHECK_BULKS;
    }
  }

  /** Gives the session the program's setting again. */
  async restore(session: Session): Promise<void> {
    if (this.#isOverridden) await session.run(sql.RESTORE_CHECKS);
    this.#isOverridden = false;
  }

  /** Throws if the error of the last text has undone earlier work. */
  async check(session: Session, error: Error): Promise<void> {
    if (!this.#check || !sql.BULK_ERRORS.includes(errorNumber(error))) return;
    await session.run(this.#check).catch((failure: unknown) => {
      throw errorNumber(failure) > 0 ? new Error(`${sql.BULK_UNDONE}; the error was: ${error.message}`, { cause: error }) : failure;
    });
  }
}
