import { AsyncLocalStorage } from "node:async_hooks";
import { channel } from "node:diagnostics_channel";
import type { Channel } from "node:diagnostics_channel";

import { shareState } from "../base/shared.js";
import type { Outcome } from "./lease.js";
import type { LockLease } from "./lock.js";
import type { PoolUser } from "./pool-gate.js";

/** A branch, as its guard sees it. */
export interface Owner {
  readonly guard: object | undefined;
  /** Runs a query of the program in its turn, or refuses it. */
  accept(query: object): void;
  /** Reports whether a context is that of the library which ends its record of this finished branch. */
  isEnding(context: Context): boolean;
  lose(error: Error): void;
}

/** The function of one transaction, with all that it has started. */
export interface Scope {
  running: boolean;
  /** A reading of `performance.now`. */
  readonly startedAt: number;
  /** The guards of the clients that the program holds itself. Only the context tells whose statements they get. */
  readonly lent: Map<object, Owner>;
  poolUser?: PoolUser | undefined;
}

/** A transaction that the program or a library has begun inside another transaction. */
export interface Block {
  commit(): Promise<void>;
  rollBack(cause?: unknown): Promise<void>;
}

/** Code that would have a separate session without gavel. See borrowers.ts. */
export interface Borrower {
  /** It is 0 when no statement of the borrower can follow. */
  holds: number;
  /** The borrower is an inner transaction of gavel. */
  readonly isTransaction?: boolean;
}

/** Code that would have its own connection or transaction without gavel. See helpers.ts. */
export interface Helper {
  /** A "query" is a loan for one plain query, which needs no state of its own. A "block" is an inner transaction of gavel. */
  kind: "loan" | "query" | "transaction" | "block";
  readonly resource: string;
  /** Reports whether a text is the one query of a "query". */
  readonly isPlainQuery?: ((text: string) => boolean) | undefined;
  /** The loan of an inner transaction. */
  readonly loan: Helper | undefined;
  /** The open inner transaction of a loan. */
  transaction?: Helper | undefined;
  /** The helpers whose callbacks have created this helper. */
  around: readonly Helper[];
  readonly endListeners: (() => void)[];
  /** The program has the result of an inner transaction's BEGIN. */
  hasBegun?: boolean;
  hasEnded: boolean;
  /** The pool's listener has reset the session of a loan, so its settings do not pass to the block. */
  isReset?: boolean;
  /** The statements of the helper and its nested work that are on their way, apart from those that wait for a turn. */
  running: number;
  /** When the last of those statements has ended, as a reading of `performance.now`. */
  activeAt: number;
}

/** Leads from a registered pool to its branch in one transaction. */
export interface Route {
  /** Identifies the transaction. */
  readonly transaction: object;
  readonly resource: string;
  /** Joins the pool if necessary, and returns the library's handle. */
  join(): Promise<unknown>;
  /** Is `join` in the context that has begun the transaction. The pool's listeners then do not see the tenant of one helper. */
  joinAsBlock(): Promise<unknown>;
  /** Returns the branch's connection of the driver, after `join`. */
  client(): object;
  /** Binds a library's wrapper of that connection to the branch. */
  bind<T extends object>(wrapper: T): T;
  /** Reports whether the transaction takes statements. */
  isOpen(): boolean;
  begin(isolation?: string): Promise<Block>;
  /** Fails the transaction for work that cannot be undone separately. */
  fail(reason: string): void;
  /** Fails the transaction for a statement on another connection of the pool, and returns the statement's error. */
  refuseUnjoined(): Error;
  /** Runs a hook at the outcome, and reports whether it will. A test's fixture and an ended transaction take no hooks. */
  deferHook(hook: (outcome: Outcome) => unknown): boolean;
  /** Runs a function in a separate transaction of the same client. */
  runSeparately<T>(work: () => Promise<T>, isolation: string | undefined): Promise<T>;
}

export interface Router {
  /** The transaction runs inside a test's fixture, and shares the fixture's sessions. */
  readonly isInFixture?: boolean;
  /** Returns undefined for a pool that the transaction's client has not registered. */
  routeTo(key: object): Route | undefined;
}

/**
 * The transactions and locks on whose behalf the current code runs. A higher layer declares its own fields in a subtype. Other
 * copies of the package read the same object, so the fields must keep their names.
 */
export interface Context extends Nesting, DriverCall {
  /** The transactions around the code, the innermost first. */
  readonly scopes: readonly Scope[];
  readonly locks: readonly LockLease[];
  /** The innermost transaction. It stays set after its end, so late work is refused. */
  readonly ambient?: Router | undefined;
  /** The outermost transaction around the code. It stays set in detached and separate work. */
  readonly outermost?: Pick<Scope, "running">;
  /** Identifies the innermost call that has left a transaction. */
  readonly departure?: symbol | undefined;
}

interface Nesting {
  /** The callbacks of registered libraries' own transactions, the innermost first. `owners` has sources or routing keys. */
  readonly locals?: readonly { readonly running: boolean; readonly owners: readonly object[] }[] | undefined;
  /** The ids of the inner transactions that the code belongs to. */
  readonly blocks?: readonly number[] | undefined;
  /** The borrowers that the code belongs to, the innermost first. */
  readonly borrowers?: readonly Borrower[] | undefined;
  /** The loan or inner transaction that sends the current statement. Each route sets it again, so nested work does not inherit it. */
  readonly helper?: Helper | undefined;
  /** The helpers whose callbacks the code runs in, the innermost first. */
  readonly around?: readonly Helper[] | undefined;
  /** The inner transactions whose BEGIN the code has sent itself. */
  readonly begun?: readonly Helper[] | undefined;
  /** Set while a library takes the connection for a callback. */
  readonly opening?: { loan?: Helper } | undefined;
}

interface DriverCall {
  /** Set while an adapter takes a real connection from a registered pool. */
  readonly isAcquiring?: boolean;
  /** The connection of the branch's client, while a library takes that client from its pool again. Its release has no effect then. */
  readonly reserved?: object | undefined;
  /** Set during a call of a handle. */
  readonly sender?: Owner | undefined;
  /** Set while a library ends its own record of a transaction. It is the lease of that branch. */
  readonly ending?: { readonly commitError?: Error | undefined };
}

const outside: Context = { scopes: [], locks: [] };
const storage = shareState("context", new AsyncLocalStorage<Context>());
// Node.js holds a channel only weakly.
const boundChannels = shareState("boundChannels", new Set<object>());
const blockIds = shareState("blockIds", { last: 0 });

export function currentContext(): Context {
  return storage.getStore() ?? outside;
}

/** Runs a function in the current context, with some parts replaced. */
export function runWith<T>(changes: Partial<Context>, run: () => T): T {
  return storage.run({ ...currentContext(), ...changes }, run);
}

/** Replaces parts of the context for the rest of the calling function, and for the work that it starts. */
export function continueWith(changes: Partial<Context>): void {
  storage.enterWith({ ...currentContext(), ...changes });
}

/** Runs a function outside the current transaction. With `scopes`, a lent client still recognizes late statements. */
export function runDetached<T>(run: () => T, scopes: readonly Scope[] = []): T {
  return runWith({ scopes, ambient: undefined, locals: undefined, departure: Symbol() }, run);
}

/** Runs a function in a context that was saved earlier. */
export function runIn<T>(context: Context, run: () => T): T {
  return storage.run(context, run);
}

/**
 * Chooses the context of the work that a library announces on a diagnostics channel. Undefined means outside all transactions.
 * It has no effect before Node.js 18.19.
 */
export function bindChannel(name: string, choose: (event: unknown) => Context | undefined): void {
  const bound: Partial<Channel> = channel(name);
  boundChannels.add(bound);
  bound.bindStore?.(storage, choose);
}

/** Returns an id for an inner transaction. It is greater than all earlier ids. */
export function newBlockId(): number {
  return ++blockIds.last;
}

/** Returns the current transaction if it shares the sessions of a test's fixture. */
export function findFixtureTransaction(): object | undefined {
  const { ambient } = currentContext();
  return ambient?.isInFixture ? ambient : undefined;
}

/** Runs the callback of a transaction. Inside another transaction, the callback gets an entry in `blocks`. */
export function runCallback<T>(changes: Partial<Context>, run: () => T): T {
  const { ambient, blocks = [] } = currentContext();
  return runWith({ ...changes, blocks: ambient && [newBlockId(), ...blocks] }, run);
}

/** Runs a function, and then commits the block or rolls it back. */
export async function runBlock<T>(block: Block, work: () => T | Promise<T>): Promise<T> {
  let result: T;
  try {
    result = await work();
  } catch (error) {
    await block.rollBack(error);
    throw error;
  }
  await block.commit();
  return result;
}

/** Runs a function outside all transactions and locks. */
export function runOutside<T>(run: () => T): T {
  return storage.run(outside, run);
}
