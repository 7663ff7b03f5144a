// All work of a transaction at one database shares one session. Without gavel, each borrowed connection and each inner
// transaction would have a separate session, with its own LAST_INSERT_ID(), user variables and lastval(). This file tracks
// which of these values each borrower expects. mysql/variables.ts restores them, and postgres/sequences.ts checks them.
import { currentContext, newBlockId, runWith } from "./context.js";
import type { Borrower, Helper } from "./context.js";
import { createHelper, createLoanHelper, endHelper } from "./helpers.js";

/** Stands in for one connection of a pool. */
export class Loan implements Borrower {
  holds = 1;
  /** The work on the connection also belongs to the inner transactions of gavel around it. */
  readonly borrowers: readonly Borrower[] = [this, ...listBorrowers().filter(({ isTransaction }) => isTransaction)];
  readonly helper: Helper;
  /** The id of the connection's inner transaction, which may have no callback. */
  blockId: number | undefined;

  constructor(resource: string) {
    this.helper = createLoanHelper(resource);
  }

  /** Runs a call on the connection. */
  run<T>(call: () => T): T {
    const [{ blocks: outer }, id] = [currentContext(), this.blockId];
    const blocks = id === undefined || outer?.includes(id) ? outer : [id, ...(outer ?? [])];
    return runWith({ borrowers: this.borrowers, blocks, helper: this.helper.transaction ?? this.helper }, call);
  }

  /** Returns the open inner transaction, or begins one. */
  beginTransaction(created?: Helper): Helper {
    this.blockId ??= newBlockId();
    return (this.helper.transaction ??= created ?? createHelper("transaction", this.helper.resource, this.helper));
  }

  endTransaction(): void {
    if (this.helper.transaction) endHelper(this.helper.transaction);
    this.helper.transaction = this.blockId = undefined;
  }

  /** It may be repeated. */
  end(): void {
    if (!this.helper.hasEnded) this.holds--;
    endHelper(this.helper);
  }
}

/** Returns the borrowers of the current code, the innermost first. */
export function listBorrowers(): readonly Borrower[] {
  return currentContext().borrowers ?? [];
}

/** Keeps the values of the current borrowers for a queued statement, until `release` is called. */
export function holdBorrowers(): { borrowers: readonly Borrower[]; release: () => void } {
  const borrowers = listBorrowers().filter(isActive);
  for (const borrower of borrowers) borrower.holds++;
  return { borrowers, release: () => borrowers.forEach((borrower) => borrower.holds--) };
}

/** Runs the function of an inner transaction of gavel. The code around it sees its values afterwards. */
export async function runAsBorrower<T>(work: () => Promise<T>): Promise<T> {
  const borrower = { holds: 1, isTransaction: true };
  try {
    return await runWith({ borrowers: [borrower, ...listBorrowers()] }, work);
  } finally {
    borrower.holds--;
  }
}

/** One assignment to a variable of the session. */
export interface Value {
  readonly name: string;
  /** A later assignment has a greater number. */
  readonly number: number;
  readonly borrowers: readonly Borrower[];
}

/** The values that the borrowers of one branch have assigned. */
export class SessionValues {
  // The whole transaction is the outermost borrower, so code without a value of its own gets the latest value.
  readonly #latest = new Map<string, Value>();
  readonly #own = new WeakMap<Borrower, Map<string, Value>>();
  #count = 0;

  record(name: string, borrowers: readonly Borrower[]): Value {
    const value = { name, number: ++this.#count, borrowers };
    this.#latest.set(name, value);
    for (const borrower of borrowers) this.#own.set(borrower, (this.#own.get(borrower) ?? new Map<string, Value>()).set(name, value));
    return value;
  }

  listLatest(): Value[] {
    return [...this.#latest.values()];
  }

  /** Returns the value that a statement of these borrowers must see. With several names, it is the latest of their values. */
  findExpected(names: readonly string[], borrowers: readonly Borrower[]): Value | undefined {
    for (const values of [...borrowers.filter(isActive).map((borrower) => this.#own.get(borrower)), this.#latest]) {
      const found = names.flatMap((name) => values?.get(name) ?? []);
      if (found.length > 0) return found.reduce((a, b) => (a.number > b.number ? a : b));
    }
    return undefined;
  }

  /** Reports whether a later statement may expect a value. */
  isNeeded(value: Value): boolean {
    return this.#latest.get(value.name) === value || this.isNeededOutside(value, []);
  }

  /** Reports whether a later statement may expect a value even if these borrowers assign a new value. */
  isNeededOutside(value: Value, writers: readonly Borrower[]): boolean {
    return value.borrowers.some((owner) => isActive(owner) && !writers.includes(owner) && this.#own.get(owner)?.get(value.name) === value);
  }
}

function isActive({ holds }: Borrower): boolean {
  return holds > 0;
}
