// Programs await an inner transaction's `executionPromise`, and also attach hooks to it. A callback that resolves another
// promise looks like a hook, so waiting for the outcome could deadlock. The promise therefore keeps Knex's timing.
import { emitWarning } from "../base/errors.js";
import type { Route } from "../core/context.js";

export interface InnerTransaction {
  readonly executionPromise: Promise<unknown>;
  isCompleted(): boolean;
}

/** Warns if the program has used the promise, and that promise has resolved for work that does not commit. */
export function watchExecutionPromise(trx: InnerTransaction, route: Route): void {
  const ended = trx.executionPromise;
  const set = (value: unknown) => Object.defineProperty(trx, "executionPromise", { value, writable: true });
  const warn = () => emitWarning(
    "an inner transaction's executionPromise has resolved, but the outer transaction has failed",
    "for a hook, use the executionPromise of the object from tx.join",
  );
  const get = () => {
    set(ended);
    // After commit(), the caller only waits for that statement, as MikroORM does.
    if (trx.isCompleted()) return ended;
    route.deferHook(({ kind }) => {
      // Knex reports a rejection to the program.
      if (kind !== "committed") void ended.then(warn, () => undefined);
    });
    return ended;
  };
  Object.defineProperty(trx, "executionPromise", { get, set });
}
