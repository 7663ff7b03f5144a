// Kysely and Prisma keep their pool of pg private, and may create it at the first statement. So the request passes the gate
// within the pool's `connect`.
import { currentContext, runWith } from "../core/context.js";
import type { Admit } from "../core/lease.js";
import { listLoadedPrototypes } from "../postgres/locate.js";
import { sizeOf } from "./pg.js";

interface Pool {
  connect: (this: Pool, ...args: unknown[]) => unknown;
}

const watched = new WeakSet();
const knownLibraries = new WeakSet();

/** Runs a function that takes one connection from a library's private pool. */
export function admitAtPool<T>(library: object, admit: Admit, take: () => T): T {
  if (!knownLibraries.has(library)) listLoadedPrototypes("pg-pool", "index.js").forEach(watchPoolClass);
  knownLibraries.add(library);
  return runWith({ admissions: [admit] }, take);
}

/** Makes the pools of a class wait for the admission in the context. Other calls pass through. */
export function watchPoolClass(prototype: unknown): void {
  const connect = (prototype as Partial<Pool> | undefined)?.connect;
  if (typeof connect !== "function" || watched.has(prototype as Pool)) return;
  watched.add(prototype as Pool);
  (prototype as Pool).connect = function (...args) {
    // A new socket inherits the context, so only the first call may use the admission.
    const admit = args[0] === undefined ? currentContext().admissions?.pop() : undefined;
    return admit ? admit(this, sizeOf(this)).then(() => connect.call(this)) : connect.apply(this, args);
  };
}
