// A helper is code that would have its own connection or transaction without gavel. This file tracks which helper sends a
// statement, and which helpers are around that helper. clients/DESIGN.md has the algorithms that use these facts.
import { continueWith, currentContext, runWith } from "./context.js";
import type { Helper } from "./context.js";

/** The open helpers on whose behalf a statement runs. */
export interface Sender {
  /** The statements with the same line keep their order. It is undefined for the handle of `tx.join`. */
  readonly line: Helper | undefined;
  readonly loan: Helper | undefined;
  readonly transaction: Helper | undefined;
  /** The inner transaction, and the nested blocks of gavel around the statement. */
  readonly transactions: readonly Helper[];
  /** The statement's own helpers, and all helpers around them. */
  readonly chain: readonly Helper[];
}

// It is set only during a synchronous call, so other work cannot inherit it.
let isPlainQuery: Helper["isPlainQuery"];

/**
 * Runs a library's method that takes a connection at once, and releases it after one query. That loan is no helper, unless a
 * listener or wrapper sends a statement that `isOwn` does not accept.
 */
export function runAsQuery<T>(call: () => T, isOwn: (text: string) => boolean): T {
  isPlainQuery = isOwn;
  try {
    return call();
  } finally {
    isPlainQuery = undefined;
  }
}

export function createHelper(kind: Helper["kind"], resource: string, loan?: Helper): Helper {
  return { kind, resource, loan, around: [...listAround(), ...listBegun()], endListeners: [], hasEnded: false, running: 0, activeAt: 0 };
}

/** Returns the helper for a connection that the current code takes from a pool. */
export function createLoanHelper(resource: string): Helper {
  if (isPlainQuery) return { ...createHelper("query", resource), isPlainQuery };
  const [helper, { opening }] = [createHelper("loan", resource), currentContext()];
  if (opening) opening.loan ??= helper;
  return helper;
}

/** It may be repeated. */
export function endHelper(helper: Helper): void {
  if (helper.transaction) endHelper(helper.transaction);
  helper.transaction = undefined;
  helper.hasEnded = true;
  for (const listener of helper.endListeners.splice(0)) listener();
}

/** Runs a library's method that takes a connection, and then calls a callback that `runInOpened` wraps. */
export function runOpening<T>(call: () => T): T {
  const { opening } = currentContext();
  // One library's method may call the method of another.
  return opening && !opening.loan ? call() : runWith({ opening: {} }, call);
}

/** Runs the callback of `runOpening` as work that is nested in the method's loan. */
export function runInOpened<T>(callback: () => T): T {
  const { opening } = currentContext();
  return opening ? runNested(opening.loan, callback) : callback();
}

/** Runs work that a helper waits for, so that work must not wait for the helper. */
export function runNested<T>(helper: Helper | undefined, work: () => T): T {
  return runWith({ opening: undefined, around: [...(helper ? [helper] : []), ...listAround()] }, work);
}

/**
 * A transaction of a bare driver has no callback. The rest of the function that sends its BEGIN stands in for one, but only for the
 * connections that are taken after `begun`. An earlier connection may belong to a concurrent task that started in the same call.
 */
export function continueNested(transaction: Helper, begun: Promise<unknown>): void {
  continueWith({ begun: [transaction, ...(currentContext().begun ?? []).filter(({ hasEnded }) => !hasEnded)] });
  // The sender of BEGIN gets the error.
  begun.then(() => (transaction.hasBegun = true), () => undefined);
}

/** Is `continueNested` for a loan that takes an advisory lock. The work is not nested in that loan's later transactions. */
export function continueUnderLock(loan: Helper): void {
  const lock = createHelper("query", loan.resource, loan);
  loan.endListeners.push(() => endHelper(lock));
  continueNested(lock, Promise.resolve());
}

/** Runs the function of an inner transaction of gavel. */
export async function runAsNestedBlock<T>(work: () => Promise<T>): Promise<T> {
  const block = createHelper("block", "");
  try {
    return await runNested(block, work);
  } finally {
    endHelper(block);
  }
}

/** Describes the sender of the current statement. */
export function findSender(resource: string, text: string): Sender {
  const { helper } = currentContext();
  const own = helper?.resource === resource ? helper : undefined;
  const line = own?.loan ?? own;
  if (line?.kind === "query" && line.isPlainQuery?.(text) === false) line.kind = "loan";
  const transaction = own?.kind === "transaction" && !own.hasEnded ? own : undefined;
  const loan = line?.kind === "loan" && !line.hasEnded ? line : undefined;
  // A function that uses an earlier transaction while its later one is open may run them side by side.
  for (const { loan: later } of transaction ? listBegun() : []) if (later) later.around = later.around.filter((outer) => outer !== transaction);
  const around = [...(line?.around ?? listBegun()), ...listAround()]
    .flatMap((outer) => (outer.hasEnded ? [] : [outer, outer.transaction, outer.loan]));
  const chain = [...new Set([transaction, loan, ...around])].filter((member): member is Helper => member?.hasEnded === false);
  return { line, loan, transaction, transactions: chain.filter((member) => member === transaction || member.kind === "block"), chain };
}

function listBegun(): Helper[] {
  return (currentContext().begun ?? []).filter(({ hasBegun, hasEnded }) => hasBegun && !hasEnded);
}

function listAround(): Helper[] {
  return (currentContext().around ?? []).filter(({ hasEnded }) => !hasEnded);
}
