import { emitWarning } from "../base/errors.js";
import type { Policy } from "../core/policy.js";

/** Returns the policy of `new Gavel` before its first `register`: only explicit joins belong to a transaction. */
export function createUnregisteredPolicy(): Policy {
  let hasWarnedOfNesting = false;
  return {
    sources: new Map(),
    registrations: new WeakMap(),
    joinsByContext: false,
    reusesJoins: false,
    usesLibraryErrors: false,
    adoptsOpenTransactions: true,
    checksSavepoints: false,
    ignoresOuter(outer) {
      if (outer?.policy.joinsByContext) return false;
      if (outer?.isOpen && !hasWarnedOfNesting) {
        hasWarnedOfNesting = true;
        emitWarning("a nested transaction commits on its own", "call gavel.register to make it join, or pass separate: true");
      }
      return true;
    },
  };
}
