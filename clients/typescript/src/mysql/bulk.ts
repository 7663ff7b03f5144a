// Finds out whether an error has made MariaDB undo earlier statements. The Go package branchsql explains the check.
import * as sql from "./branch-sql.js";
import { errorNumber } from "./mysql2.js";
import type { Session } from "./session.js";
import { compilePattern, fillText, normalize } from "./text.js";

const [bulkTarget, rollbackTo] = [compilePattern(sql.BULK_TARGET), compilePattern(sql.ROLLBACK_TO)];
const [writesNothing, overridesChecks] = [compilePattern(sql.WRITES_NOTHING), compilePattern(sql.OVERRIDES_CHECKS)];

/** Returns "" for a statement that is no INSERT or LOAD. */
export function findTarget(statement: string): string {
  const match = bulkTarget.exec(normalize(statement));
  return match ? match[1] ?? sql.UNKNOWN_TARGET : "";
}

export class BulkInserts {
  // The targets of earlier statements, and whether they have passed the check.
  readonly #isFilled = new Map<string, boolean>();
  // The target of the last statement.
  #last = "";
  // Work precedes the last statement. `#hasWork` includes that statement.
  #hadWork = false;
  #hasWork = false;
  #overridesChecks = false;

  /** Must precede each text of the program. */
  record(statements: string[], effect: number): void {
    this.#overridesChecks = statements.some((statement) => overridesChecks.test(statement));
    for (const statement of statements) {
      this.#keepLast();
      this.#last = findTarget(statement);
      this.#hasWork ||= !writesNothing.test(normalize(statement));
    }
    if (effect >= sql.HIDES) {
      this.#keepLast();
      this.#last = sql.UNKNOWN_TARGET;
      this.#keepLast();
    } else if (statements.length === 1 && rollbackTo.test(statements[0] ?? "")) this.#isFilled.clear();
  }

  /** Throws unless the error of the last text has undone only its own statement. */
  async check(session: Session, error: Error): Promise<void> {
    const suspects = [...this.#isFilled.keys()].filter((target) => !this.#isFilled.get(target));
    if (this.#last && !this.#isFilled.has(this.#last) && !sql.BAD_ROWS.includes(errorNumber(error))) suspects.push(this.#last);
    if (sql.BULK_ERRORS.includes(errorNumber(error))) suspects.push(sql.UNKNOWN_TARGET);
    this.#last = "";
    if (!this.#hadWork || suspects.length === 0) return;
    if (!this.#overridesChecks && (await session.tryRun(sql.CHECK_NO_BULK, sql.CHECK_FAILED))) return;
    for (const target of suspects) {
      await session.run(fillText(sql.CHECK_FILLED, target, 0)).catch((failure: unknown) => {
        throw errorNumber(failure) > 0 ? new Error(`${sql.BULK_UNDONE}; the error was: ${error.message}`, { cause: error }) : failure;
      });
      this.#isFilled.set(target, true);
    }
  }

  /** Counts the last statement as earlier work. */
  #keepLast(): void {
    if (this.#last && !this.#isFilled.has(this.#last)) this.#isFilled.set(this.#last, false);
    this.#last = "";
    this.#hadWork = this.#hasWork;
  }
}
