// Chooses the delegate among the branches at which the operator has run `gavel init --delegate`. The choice is made at the
// commit, so the order of the joins does not matter.
import type { Branch, Delegate } from "./driver.js";
import type { State } from "./state.js";

/**
 * Sets `state.delegate`, or else `state.hasOnlyReaders` if no branch has written. `hasOtherWork` is true if the transaction has
 * called a service or uses statement lists. `fail` gets a branch's error. Without the operator's choice, this function sends nothing.
 */
export async function chooseDelegate(
  state: State, branches: readonly Branch[], hasOtherWork: boolean, fail: (branch: Branch, error: unknown) => void,
): Promise<void> {
  const candidates = branches.filter((branch): branch is Delegate => branch.shouldDelegate === true);
  if (candidates.length === 0 || state.delegate || state.isPart || state.snapshots?.needsMarks) return;
  const hasOnlyRead = async (branch: Branch) => (await branch.hasOnlyRead?.().catch((error: unknown) => fail(branch, error))) === true;
  for (const candidate of candidates.sort((a, b) => (a.resource < b.resource ? -1 : 1))) {
    if (await hasOnlyRead(candidate)) continue;
    state.delegate = candidate;
    return;
  }
  if (state.isIsolated && !hasOtherWork) state.hasOnlyReaders = (await Promise.all(branches.map(hasOnlyRead))).every(Boolean);
}
