import { createWarnOnce } from "../base/errors.js";
import type { Policy } from "../core/policy.js";

/** Returns the policy of `new Gavel` before its first `register`: only explicit joins belong to a transaction. */
export function createUnregisteredPolicy(): Policy {
  const warnOnce = createWarnOnce();
  return {
    sources: new Map(),
    registrations: new WeakMap(),
    joinsByContext: false,
    refusesSecondJoin: true,
    keepsErrorClass: true,
    adoptsOpenTransactions: true,
    ignoresSavepoints: true,
    ignoresOuter(outer) {
      if (outer?.policy.joinsByContext) return false;
      if (outer?.isOpen) warnOnce("a nested transaction commits on its own", "call gavel.register to make it join, or pass separate: true");
      return true;
    },
  };
}
