// Programs use Knex's `executionPromise` in two ways. A callback on an open transaction is a hook, and must wait for the
// outcome. An `await` waits for the end of the inner transaction, and would deadlock if it waited for the outcome.
import { AbortedError, emitWarning } from "../base/errors.js";
import { markHandled } from "../base/time.js";
import { runDetached } from "../core/context.js";
import type { Route } from "../core/context.js";
import type { Outcome } from "../core/lease.js";

export interface InnerTransaction {
  readonly executionPromise: Promise<unknown>;
  isCompleted(): boolean;
}

type Callback = ((value?: unknown) => unknown) | undefined;

/** Makes the hooks of an inner transaction wait for the outcome of the transaction around it. */
export function deferExecutionPromise(trx: InnerTransaction, route: Route): void {
  const ended = trx.executionPromise;
  Object.defineProperty(trx, "executionPromise", {
    get: () => (trx.isCompleted() ? ended : createHookPromise(trx, ended, route)),
    set: (value: unknown) => Object.defineProperty(trx, "executionPromise", { value, writable: true }),
  });
}

function createHookPromise(trx: InnerTransaction, ended: Promise<unknown>, route: Route): Promise<unknown> {
  let release = (): void => undefined;
  let [isAwaited, hasRunEarly, hasOutcome] = [false, false, false];
  const chain: Promise<unknown>[] = [];
  const released = markHandled(new Promise<Outcome | undefined>((resolve) => {
    release = () => resolve(undefined);
    const isDeferred = route.deferHook((outcome) => {
      hasOutcome = true;
      resolve(outcome);
      if (outcome.kind === "committed" || !hasRunEarly) return;
      emitWarning("an awaited executionPromise has resolved, but its work was not committed", "for a hook, use its then() without await");
    });
    if (!isDeferred) release();
  }).then((outcome) => {
    if (outcome && outcome.kind !== "committed") throw outcome.error;
  }));
  const watch = (promise: Promise<unknown>): Promise<unknown> => {
    const bind = (run: Callback) => run && ((value?: unknown) => (isAwaited ? run(value) : runDetached(() => run(value))));
    const then = promise.then.bind(promise);
    chain.push(promise);
    return Object.assign(promise, {
      // Without its constructor, `await` also calls `then`.
      constructor: undefined,
      then(onCommit: Callback, onRollback: Callback) {
        // After the outcome, the remaining callbacks of a hook must still run outside the transaction.
        isAwaited ||= !hasOutcome && (isResolver(onCommit) || trx.isCompleted());
        if (isAwaited) release();
        return watch(then(bind(onCommit), bind(onRollback)));
      },
      finally: (onEnd: Callback) => watch(then().finally(bind(onEnd))),
    });
  };
  return watch(markHandled(ended.then(async (value) => {
    await route.race(released).catch((error: unknown) => {
      // The outer transaction throws this error, so a hook without `catch` must not end the process.
      for (const promise of chain) void Promise.prototype.then.call(promise, undefined, () => undefined);
      if (!isAwaited && error instanceof AbortedError && error.reason === "TRANSACTION_EXPIRED") {
        emitWarning("a hook on executionPromise has waited until the timeout", "inside the transaction, await that promise and not its hook");
      }
      throw error;
    });
    hasRunEarly = isAwaited;
    return value;
  })));
}

/** Reports whether a callback resolves another promise, as for `await`, `return` and `Promise.all`. */
function isResolver(callback: Callback): boolean {
  return callback?.name === "" && String(callback).includes("[native code]");
}
