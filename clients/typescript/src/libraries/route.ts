// Routing sends the work on a registered pool or library to the transaction of the calling context.
import { shareState } from "../base/shared.js";
import type { Loan } from "../core/borrowers.js";
import { currentContext, runCallback } from "../core/context.js";
import type { Block, Route, Router } from "../core/context.js";
import { continueNested, continueUnderLock, runInOpened } from "../core/helpers.js";

/** The open fixtures of tests. They are not in the context, which reaches neither a test's body nor its HTTP server. */
export const fixtures = shareState("fixtures", new Set<Router>());

/** Leads from the routing key of a query builder to the key of the library that runs on it. */
export const parentKeys = shareState("parentKeys", new WeakMap<object, object>());
const departures = shareState("handleDepartures", new WeakMap<object, symbol | undefined>());

/** Returns the route for work on a registered pool, or undefined outside a transaction. */
export function findRoute(key: object): Route | undefined {
  const parent = parentKeys.get(key);
  return findOwnRoute(key) ?? (parent && findOwnRoute(parent));
}

function findOwnRoute(key: object): Route | undefined {
  const { ambient, isAcquiring } = currentContext();
  if (isAcquiring) return undefined;
  if (ambient) return ambient.routeTo(key);
  return [...fixtures].map((fixture) => fixture.routeTo(key)).find(Boolean);
}

/** Records that an object of a library belongs to the current transaction. The library keeps it in a context of its own. */
export function recordHandle(handle: object): void {
  if (!departures.has(handle)) departures.set(handle, currentContext().departure);
}

/** Reports whether the code is detached or separate from a recorded object's transaction. A lost context does not count. */
export function hasLeft(handle: unknown): boolean {
  const { ambient, departure } = currentContext();
  return departures.has(handle as object) && departures.get(handle as object) !== departure && (departure ?? ambient) !== undefined;
}

/**
 * Returns the error for a text on a real connection of a registered pool, if the current transaction has not joined that
 * connection. The program may still end the connection's own transaction. `split` returns the statements without comments.
 */
export function checkUnjoined(key: object, split: () => Iterable<string>): Error | undefined {
  const route = findRoute(key);
  return !route || endStatement.test([...split()].join(";")) ? undefined : route.refuseUnjoined();
}

/** Runs a call in the context of a helper. */
export type CallRunner = (call: () => unknown) => unknown;

/** Returns a view of a library's object, whose calls belong to a helper. */
export function bindCalls<T extends object>(handle: T, run: CallRunner): T {
  return new Proxy(handle, {
    get: (target, key) => {
      const value: unknown = Reflect.get(target, key);
      if (typeof value !== "function" || key === "constructor") return value;
      return (...args: unknown[]) => run((): unknown => value.apply(target, args));
    },
  });
}

/** Wraps the callback of a library's own transaction, so `Gavel.transaction` can detect that outer transaction. */
export function markLocal<A extends unknown[], R>(keys: object[], callback: (...args: A) => R): (...args: A) => R {
  return (...args) => {
    const local = { running: true, owners: keys.flatMap((key) => [key, parentKeys.get(key) ?? key]) };
    const locals = [local, ...(currentContext().locals ?? []).filter(({ running }) => running)];
    const end = () => void (local.running = false);
    let result: R | undefined;
    try {
      return (result = runCallback({ locals }, () => runInOpened(() => callback(...args))));
    } finally {
      if (result instanceof Promise) result.then(end, end);
      else end();
    }
  };
}

const beginStatement = /^\s*(?:BEGIN|START\s+TRANSACTION)\b[\w\s,]*(?:;\s*)?$/i;
/** The group matches if the statement commits. */
export const endStatement = /^\s*(?:(COMMIT|END)|ROLLBACK|ABORT)(?:\s+(?:WORK|TRANSACTION))?[\s;]*$/i;
const modeStatement = /^\s*SET\s+TRANSACTION\b[\w\s,]*(?:;\s*)?$/i;
const sessionLevelStatement = /^\s*SET\s+SESSION\s+TRANSACTION\s+ISOLATION\b/i;
const sessionLock = /\b(?:pg_(?:try_)?advisory_lock(?:_shared)?|GET_LOCK)\s*\(/i;
const strictLevel = /SERIALIZABLE|REPEATABLE\s+READ/i;

/** Turns the BEGIN, COMMIT and ROLLBACK of one borrowed connection into an inner block. */
export class BlockInterceptor {
  #open: Promise<Block> | undefined;
  // The program expects this level at its next BEGIN, but the server ignores it until the branch has ended.
  #sessionLevel: string | undefined;

  constructor(private readonly route: Route, protected readonly loan: Loan) {}

  get isOpen(): boolean {
    return this.#open !== undefined;
  }

  /** Checks the level of a SET TRANSACTION that precedes BEGIN, as at MySQL. Returns undefined for any other text. */
  interceptModes(text: string): Promise<unknown> | undefined {
    if (sessionLevelStatement.test(text)) this.#sessionLevel = strictLevel.exec(text)?.[0];
    if (this.#open || !modeStatement.test(text)) return undefined;
    return this.route.begin(strictLevel.exec(text)?.[0]).then((block) => block.commit());
  }

  /** Returns undefined for a text that must be sent. The branch's guard stops any COMMIT that is not recognized here. */
  intercept(text: string): Promise<unknown> | undefined {
    if (beginStatement.test(text)) {
      const transaction = this.loan.beginTransaction();
      this.#open ??= this.route.begin(strictLevel.exec(text)?.[0] ?? this.#sessionLevel);
      if (!transaction.hasBegun) continueNested(transaction, this.#open);
      return this.#open;
    }
    if (!this.#open && sessionLock.test(text) && this.loan.helper.kind === "loan") continueUnderLock(this.loan.helper);
    const [begun, end] = [this.#open, endStatement.exec(text)];
    if (!begun || !end) return undefined;
    // Libraries send ROLLBACK after a failed COMMIT or BEGIN, whose error they have already received.
    const ended = end[1] ? begun.then((block) => block.commit()) : begun.then((block) => block.rollBack(), () => undefined);
    this.#open = undefined;
    this.loan.endTransaction();
    return ended.catch((error: unknown) => {
      this.#open ??= begun;
      throw error;
    });
  }
}
