// MariaDB drops the metadata locks of a prepared branch that leaves its session, and a migration could then lose its rows. So
// the branch stays attached to its connection, and the coordinator's response decides what happens to it:
//
//     the branch is released            commit on its connection
//     the transaction is rolled back    roll back on its connection
//     no final outcome                  ask again, until the time is over
//     anything else                     disconnect, and the coordinator finishes the branch
import { emitWarning, InDoubtError } from "../base/errors.js";
import type { TransactionAnswer } from "../transport/api.js";
import type { Branch } from "./driver.js";
import type { Outcome } from "./lease.js";

/** The attached branches of one transaction, by their numbers. */
export type Attached = ReadonlyMap<number, Branch>;

const detached: Outcome = { kind: "unknown", error: undefined };
const pendingStates = [undefined, "BRANCH_STATE_ENLISTED", "BRANCH_STATE_PREPARED"];
// A branch that has been held for fewer milliseconds shows that its pool makes progress.
const stalledAfter = 500;

/** Ends the branches, and returns the resources that have committed. */
async function finishAttached(attached: Attached, decision: TransactionAnswer | undefined): Promise<string[]> {
  const committed: string[] = [];
  await Promise.all([...attached].map(async ([number, branch]) => {
    // The outcome COMMITTED can precede the durable decision, and the end of a reader's hold.
    const isReleased = decision?.branches?.some((at) => at.branch === number && at.released);
    if (isReleased && (await branch.commitAttached?.())) committed.push(branch.resource);
    else await branch.release(decision?.outcome === "OUTCOME_ROLLED_BACK" ? { kind: "rolled back", error: undefined } : detached);
  }));
  return committed;
}

/** Ends the branches, and returns the resources that have yet to commit. `commit` is the request without attached branches. */
export async function commitAttached(attached: Attached, decision: TransactionAnswer | undefined, commit: () => Promise<string[]>): Promise<string[]> {
  const committed = await finishAttached(attached, decision);
  if (!decision) return await commit();
  // The coordinator lists a committed branch as pending until it has read the branch's row.
  const isOwn = (number: number) => committed.includes(attached.get(number)?.resource ?? "");
  const others = (decision.branches ?? []).filter(({ branch, state }) => pendingStates.includes(state) && !isOwn(branch));
  if (others.length === 0) return [];
  const pending = [...new Set(others.map(({ resource }) => resource))];
  try {
    return (await commit()).filter((resource) => pending.includes(resource));
  } catch (error) {
    if (error instanceof InDoubtError) return pending; // The decision is known.
    throw error;
  }
}

/** The attached branches of a called service. Each keeps its connection until the caller decides, which may need another call. */
export class HeldBranches {
  readonly #held = new Map<Branch, { id: string; since: number }>();

  /** Returns when the branches have ended, or commit in the background. */
  async hold(id: string, attached: Attached, decision: Promise<TransactionAnswer | undefined>): Promise<void> {
    for (const branch of attached.values()) this.#held.set(branch, { id, since: performance.now() });
    const decided = decision.finally(() => attached.forEach((branch) => this.#held.delete(branch)));
    try {
      await finishAttached(attached, await decided);
    } finally {
      await Promise.all([...attached.values()].map((branch) => branch.release(detached)));
    }
  }

  /**
   * Is called while a transaction waits long for a pool, whose size may be 0 for unknown. A migration that waits for a branch
   * stalls the pool too. So a branch is detached only if it belongs to the waiter, or if such branches fill the pool.
   */
  relievePool(resource: string, size: number, waiter: string): void {
    const stalled = [...this.#held].filter(([branch, { since }]) => branch.resource === resource && performance.now() - since >= stalledAfter);
    for (const [branch] of stalled.filter(([, { id }]) => id === waiter || stalled.length >= size)) {
      emitWarning(`a connection to ${resource} was closed before the decision, because its pool is exhausted`, "enlarge the pool");
      this.#held.delete(branch);
      void branch.release(detached);
    }
  }
}
