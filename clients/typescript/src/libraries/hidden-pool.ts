// Kysely and Prisma keep their pool of pg private, and may create it at the first statement. So the request passes the gate
// within the pool's `connect`.
import { listLoadedPrototypes } from "../base/library.js";
import { patchMethod } from "../base/patch.js";
import { currentContext, runIn } from "../core/context.js";
import type { Admit } from "../core/lease.js";
import { pg } from "./pg.js";

interface Pool {
  connect: (this: Pool, ...args: unknown[]) => unknown;
}

interface Admissions {
  /** The context has the admission until the pool has taken it. */
  readonly admissions?: Admit[];
}

const knownLibraries = new WeakSet();

/** Runs a function that takes one connection from a library's private pool. */
export function admitAtPool<T>(library: object, admit: Admit, take: () => T): T {
  if (!knownLibraries.has(library)) listLoadedPrototypes("pg-pool", "index.js").forEach(watchPoolClass);
  knownLibraries.add(library);
  const context = { ...currentContext(), admissions: [admit] };
  return runIn(context, take);
}

/** Makes the pools of a class wait for the admission in the context. Other calls pass through. */
export function watchPoolClass(prototype: unknown): void {
  if (typeof (prototype as Partial<Pool> | undefined)?.connect !== "function") return;
  patchMethod(prototype as Pool, "connect", (connect, [callback], pool) => {
    // A new socket inherits the context, so only the first call may use the admission.
    const admit = callback === undefined ? (currentContext() as Admissions).admissions?.pop() : undefined;
    return admit ? admit(pool, pg.readPoolSize(pool)).then(() => connect()) : connect();
  });
}
