import { currentContext, newBlockId } from "./context.js";

/** The savepoints of a test's transactions have this prefix. They stand for whole transactions. */
export const testSavepointPrefix = "gavel_test_";

export interface SavepointCommand {
  /** It is SAVEPOINT, RELEASE or ROLLBACK. */
  readonly tag: string;
  readonly name: string;
}

interface Savepoint {
  readonly name: string;
  /** The innermost inner transaction that has set the savepoint, or 0. */
  readonly owner: number;
  /** Inner transactions with a greater id have begun after the savepoint. */
  readonly setAt: number;
  /** The index of its first entry in the tracker's history. */
  readonly start: number;
}

/**
 * Detects a rollback to a savepoint that has undone concurrent work. Inner transactions share their branch's connection, so a
 * savepoint of one also covers the statements of the others. Any statement counts, because a SELECT can write or lock.
 */
export class SavepointTracker {
  readonly #savepoints: Savepoint[] = [];
  // The inner transactions of each statement since the first open savepoint.
  readonly #history: (readonly number[])[] = [];

  /** Records a statement, in that statement's context. Throws if the statement has undone concurrent work. */
  record(command: SavepointCommand | undefined): void {
    const { blocks = [] } = currentContext();
    if (this.#savepoints.length > 0) this.#history.push(blocks);
    if (command) this.#applyCommand(command, blocks);
  }

  #applyCommand({ tag, name }: SavepointCommand, blocks: readonly number[]): void {
    const savepoints = this.#savepoints;
    if (tag === "SAVEPOINT") {
      savepoints.push({ name, owner: Math.max(0, ...blocks), setAt: newBlockId(), start: this.#history.length });
      return;
    }
    while (savepoints.length > 0 && savepoints.at(-1)?.name !== name) savepoints.pop();
    if (tag === "RELEASE") savepoints.pop();
    const savepoint = savepoints.at(-1);
    if (!savepoint) this.#history.length = 0;
    if (!savepoint || tag === "RELEASE") return;
    // This includes the ROLLBACK itself, which may have hit another transaction's savepoint of the same name.
    const undone = this.#history.splice(savepoint.start);
    if (name.startsWith(testSavepointPrefix) || undone.every((senders) => isWithin(savepoint, senders))) return;
    throw new Error("a rollback to a savepoint has undone concurrent work; await an inner transaction with savepoints before other work");
  }
}

/** Reports whether a statement comes from the savepoint's owner, or from a transaction that the owner has begun since. */
function isWithin({ owner, setAt }: Savepoint, blocks: readonly number[]): boolean {
  return Math.max(0, ...blocks.filter((id) => id < setAt)) === owner;
}
