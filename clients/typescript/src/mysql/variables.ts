// Gives each borrower of a session its own LAST_INSERT_ID() and user variables. When the borrower changes, one SET saves the
// values that other borrowers still need, and restores the values of the new borrower. The saved values stay in user variables
// of the session, so they keep their types.
//
// No statement can set ROW_COUNT(), FOUND_ROWS(), the warnings, a prepared statement or MariaDB's LASTVAL(). A statement that would
// read such a value after its replacement fails instead. For the count of SQL_CALC_FOUND_ROWS, a saved copy shows whether it was
// really replaced. A variable that only a routine or trigger names cannot be saved either.
import { setImmediate as nextTurn } from "node:timers/promises";

import { matchOutsideQuotes } from "../base/scanner.js";
import { SessionValues } from "../core/borrowers.js";
import type { Value } from "../core/borrowers.js";
import type { Borrower } from "../core/context.js";
import { errorNumber } from "./mysql2.js";
import { findToken, isCall } from "./text.js";

const [insertId, rowCount, foundRows] = ["LAST_INSERT_ID", "ROW_COUNT", "FOUND_ROWS"];
const warnings = "SHOW WARNINGS";
const readsWarnings = /^\s*(?:SHOW\s+(?:COUNT\s*\(\s*\*\s*\)\s*)?(?:WARNINGS|ERRORS)|GET\s+(?:CURRENT\s+)?DIAGNOSTICS)\b/i;
const preparedName = /^\s*(?:(EXECUTE)(?!\s+IMMEDIATE\b)|(?:(?:DEALLOCATE|DROP)\s+)?PREPARE)\s+`?([\w$]+)/i;
const insertStart = /^\s*(?:INSERT|REPLACE|LOAD)\b/i;
// Without a subquery, these statements do not change FOUND_ROWS(). An UPDATE of one table keeps it only at MariaDB.
const keepsFoundRows = /^\s*(?:INSERT|REPLACE|SET|SAVEPOINT|RELEASE|ROLLBACK)\b/i;
const deletesFromOneTable = /^\s*DELETE(?:\s+(?:LOW_PRIORITY|QUICK|IGNORE))*\s+FROM\b(?![^=]{0,1024}\bUSING\b)/i;
const updatesOneTable = /^\s*UPDATE\b(?![^=]{0,1024}(?:,|JOIN\b))/i;
const outOfRange = 1690;
// These statements assign each variable that they name, or may do so.
const assignsAll = /^\s*(?:CALL|EXECUTE|BEGIN|LOAD)\b/i;
const assignsWithEquals = /^\s*(?:SET|GET)\b/i;
const identifier = String.raw`(?:\x60[^\x60]{1,64}\x60|[\w$\u0080-\uffff]{1,64})`;
// A statement can reach a trigger, default or routine only through a table or a call.
const mayRunCode = /^\s*(?:INSERT|REPLACE|UPDATE|LOAD|CALL|EXECUTE|BEGIN)\b|\bFROM\b|\((?<!NEXTVAL\()/i;
const event = new RegExp([
  String.raw`(?<!@)@(?<quote>['"\x60]?)(?<variable>[\w$.\u0080-\uffff]{1,64})\k<quote>\s*(?<operator>:?=)?`,
  String.raw`\b(?<count>${rowCount}|${foundRows})\s*\(`,
  String.raw`\b(?:(?<draws>NEXTVAL\s*\(|NEXT\s+VALUE\s+FOR\b)|LASTVAL\s*\(|PREVIOUS\s+VALUE\s+FOR\b)\s*(?:${identifier}\.)?(?<sequence>${identifier})`,
  String.raw`\b(?<into>INTO)\s*(?=@)`,
  String.raw`\b(?<setsId>${insertId})\s*(?:\((?!\s*\))|:?=)`,
].join("|"), "gi");

/** What one command does with the state of its session. */
export interface Usage {
  readonly borrowers: readonly Borrower[];
  /** The values of earlier commands that the command reads. */
  readonly reads: ReadonlySet<string>;
  readonly writes: ReadonlySet<string>;
  /** The command changes LAST_INSERT_ID() only if its result has an id. */
  readonly isPlainInsert: boolean;
  /** The command has SQL_CALC_FOUND_ROWS, so the program is going to read FOUND_ROWS(). */
  readonly calculatesRows: boolean;
  readonly isCall: boolean;
  readonly runsCode: boolean;
}

/** The variables of one branch's session. */
export class SessionVariables {
  readonly #values = new SessionValues();
  // The values that the session has now.
  readonly #current = new Map<string, Value>();
  // The variable that has a copy of each saved value, and the variables that are free again.
  readonly #copies = new Map<Value, string>();
  readonly #spare: string[] = [];
  // The borrowers that may have run code. Once another borrower has done so too, each has the names that it has assigned since.
  readonly #codeUsers = new Map<Borrower, Set<string> | undefined>();
  // The latest query has SQL_CALC_FOUND_ROWS.
  #hasCalculatedRows = false;

  /** `run` sends a statement of this package. */
  constructor(private readonly run: (statement: string) => Promise<unknown>) {}

  describeUsage(statements: string[], borrowers: readonly Borrower[], isMariaDb: boolean): Usage {
    const [reads, writes] = [new Set<string>(), new Set<string>()];
    let isPlainInsert = statements.length === 1;
    for (const statement of statements) {
      scanStatement(statement, reads, writes);
      // A procedure can assign variables that its call does not name.
      if (isCall(statement)) for (const name of [insertId, ...[...this.#current.keys()].filter(isRestorable)]) writes.add(name);
      isPlainInsert &&= !writes.has(insertId);
      if (insertStart.test(statement)) writes.add(insertId);
      const keepsCount = keepsFoundRows.test(statement) || deletesFromOneTable.test(statement) || (isMariaDb && updatesOneTable.test(statement));
      if (!keepsCount || /\bSELECT\b/i.test(statement)) writes.add(foundRows);
      writes.add(rowCount);
    }
    const calculatesRows = writes.has(foundRows) && statements.some((statement) => /\bSQL_CALC_FOUND_ROWS\b/i.test(statement));
    const runsCode = statements.some((statement) => mayRunCode.test(statement));
    return { borrowers, reads, writes, isPlainInsert, calculatesRows, isCall: statements.every(isCall), runsCode };
  }

  /** Gets the session ready for a command. Returns the expression for a replaced value if the command would read one. */
  async enter({ borrowers, reads, writes }: Usage): Promise<string | undefined> {
    // The statement for the copy would replace ROW_COUNT().
    if (writes.has(foundRows) && !reads.has(rowCount)) await this.#saveCalculatedCount(borrowers);
    if (reads.has(foundRows)) await this.#recheckCalculatedCount(borrowers);
    if ([...this.#current.values()].some((value) => this.#mustSave(value, borrowers) || this.#findReplacement(value, borrowers))) {
      // A library releases the connection of a single query a moment after its result.
      await nextTurn();
      await this.#switchTo(borrowers);
    }
    const isReplaced = (name: string) => this.#values.findExpected([name], borrowers) !== this.#current.get(name);
    const replaced = [...reads].find((name) => isReplaced(name) || this.#mayBeReplacedByCode(name, borrowers));
    return replaced === rowCount || replaced === foundRows ? `${replaced}()` : replaced;
  }

  /** Records the assignments of a command. `resultId` is the insert id of its result, if the result has that field. */
  leave(usage: Usage, resultId: unknown): void {
    const writes = new Set(usage.writes);
    if (usage.isPlainInsert && resultId === 0) writes.delete(insertId);
    // A procedure may have no query. If this package has replaced the calculated count, that count therefore stays lost.
    if (usage.isCall && this.#hasCalculatedRows && !this.#current.has(foundRows)) writes.delete(foundRows);
    if (writes.has(foundRows)) this.#hasCalculatedRows = usage.calculatesRows;
    for (const name of writes) this.#current.set(name, this.#values.record(name, usage.borrowers));
    this.#recordCodeUse(usage);
  }

  /** Records a statement of this package between two statements of the program. */
  recordOwnStatement(kind: "assignment" | "query"): void {
    this.#current.delete(rowCount);
    if (kind === "query") this.#current.delete(foundRows);
  }

  #recordCodeUse({ borrowers, writes, runsCode }: Usage): void {
    for (const [user, assigned] of this.#codeUsers) {
      if (user.holds === 0) this.#codeUsers.delete(user);
      else if (borrowers.includes(user)) for (const name of writes) assigned?.add(name);
      else if (runsCode) this.#codeUsers.set(user, new Set());
    }
    for (const user of borrowers) if (!this.#codeUsers.has(user) && (runsCode || [...writes].some(isDrawn))) this.#codeUsers.set(user, undefined);
  }

  /** Reports whether a trigger, default or routine of another borrower may have replaced a value that was not saved. */
  #mayBeReplacedByCode(name: string, borrowers: readonly Borrower[]): boolean {
    const user = borrowers.find((borrower) => this.#codeUsers.has(borrower));
    const assigned = user && this.#codeUsers.get(user);
    return assigned !== undefined && (isDrawn(name) ? !assigned.has(name) : name.startsWith("@") && !this.#current.has(name));
  }

  /** Saves a count that another borrower is going to read. */
  async #saveCalculatedCount(borrowers: readonly Borrower[]): Promise<void> {
    const count = this.#hasCalculatedRows ? this.#current.get(foundRows) : undefined;
    if (!count || this.#copies.has(count) || !this.#values.isNeededOutside(count, borrowers)) return;
    this.#dropUnneededCopies();
    this.recordOwnStatement("assignment");
    await this.run(`SET ${this.#addCopy(count)} = FOUND_ROWS()`);
  }

  /** Makes the expected count the current count again if the server still has its value. */
  async #recheckCalculatedCount(borrowers: readonly Borrower[]): Promise<void> {
    const expected = this.#values.findExpected([foundRows], borrowers);
    const copy = expected && expected !== this.#current.get(foundRows) && this.#copies.get(expected);
    if (!copy) return;
    this.recordOwnStatement("assignment");
    try {
      // A query would replace the count, so the answer is an error: the sum overflows if the values differ.
      await this.run(`SET ${copy} = IF(~0 + (FOUND_ROWS() <> ${copy}), ${copy}, NULL)`);
      this.#current.set(foundRows, expected);
    } catch (error) {
      if (errorNumber(error) !== outOfRange) throw error;
    }
  }

  /** Returns the value that the borrowers expect in place of a current value, if it is another value and can be restored. */
  #findReplacement({ name, number }: Value, borrowers: readonly Borrower[]): Value | undefined {
    const expected = isRestorable(name) ? this.#values.findExpected([name], borrowers) : undefined;
    return expected?.number === number ? undefined : expected;
  }

  #mustSave(current: Value, borrowers: readonly Borrower[]): boolean {
    if (!isRestorable(current.name) || this.#copies.has(current)) return false;
    return this.#findReplacement(current, borrowers) ? this.#values.isNeeded(current) : this.#values.isNeededOutside(current, borrowers);
  }

  async #switchTo(borrowers: readonly Borrower[]): Promise<void> {
    const [saves, restores] = [[] as string[], [] as string[]];
    this.#dropUnneededCopies();
    for (const value of [...this.#current.values()].filter((current) => this.#mustSave(current, borrowers))) {
      saves.push(`${this.#addCopy(value)} = ${value.name === insertId ? "LAST_INSERT_ID()" : value.name}`);
    }
    for (const value of [...this.#current.values()].flatMap((current) => this.#findReplacement(current, borrowers) ?? [])) {
      const copy = this.#copies.get(value);
      if (!copy) throw new Error(`the value of ${value.name} was not saved`);
      restores.push(value.name === insertId ? `last_insert_id = CAST(${copy} AS UNSIGNED)` : `${value.name} = ${copy}`);
      this.#current.set(value.name, value);
      // A trigger may change the restored value, so the next switch saves it again.
      if (!this.#values.isNeededOutside(value, borrowers)) this.#dropCopy(value);
    }
    if (saves.length + restores.length === 0) return;
    this.recordOwnStatement("assignment");
    await this.run(`SET ${[...saves, ...restores].join(", ")}`);
  }

  /** Returns the variable for a new copy of a value. */
  #addCopy(value: Value): string {
    const copy = this.#spare.pop() ?? `@gavel_saved_${String(this.#copies.size)}`;
    this.#copies.set(value, copy);
    return copy;
  }

  #dropUnneededCopies(): void {
    for (const value of this.#copies.keys()) if (!this.#values.isNeeded(value)) this.#dropCopy(value);
  }

  #dropCopy(value: Value): void {
    const copy = this.#copies.get(value);
    if (copy) this.#spare.push(copy);
    this.#copies.delete(value);
  }
}

function isDrawn(name: string): boolean {
  return name.startsWith("LASTVAL(");
}

function isRestorable(name: string): boolean {
  return name === insertId || name.startsWith("@");
}

/** Adds the values that a statement assigns, and the values that it reads from an earlier command. */
function scanStatement(statement: string, reads: Set<string>, writes: Set<string>): void {
  let isTarget = assignsAll.test(statement);
  const operators = assignsWithEquals.test(statement) ? [":=", "="] : [":="];
  const record = (name: string, isWrite: boolean) => (isWrite || writes.has(name) ? writes : reads).add(name);
  record(warnings, !readsWarnings.test(statement));
  const [, executes, prepared] = preparedName.exec(statement) ?? [];
  if (prepared) record(`EXECUTE ${prepared.toLowerCase()}`, !executes);
  for (const { groups = {} } of matchOutsideQuotes(statement, event, findToken)) {
    const { variable, operator = "", count, draws, sequence, into, setsId } = groups;
    isTarget ||= into !== undefined;
    if (variable) record(`@\`${variable.toLowerCase()}\``, isTarget || operators.includes(operator));
    if (count) record(count.toUpperCase(), false);
    if (sequence) record(`LASTVAL(${sequence.replaceAll("`", "")})`, draws !== undefined);
    if (setsId) writes.add(insertId);
  }
}
