// Kysely and Prisma keep their pool of pg private, and may create it at the first statement. So the request passes the gate
// within the pool's `connect`, which also shows the pool whose events each loan must repeat.
import { listLoadedPrototypes } from "../base/library.js";
import { patchMethod } from "../base/patch.js";
import { shareState } from "../base/shared.js";
import type { Loan } from "../core/borrowers.js";
import { currentContext, runIn, runWith } from "../core/context.js";
import type { Route } from "../core/context.js";
import type { Admit } from "../core/lease.js";
import { pg } from "./pg.js";

interface Client {
  readonly connection: object;
}

interface Pool {
  readonly _clients?: Client[];
  connect: (this: Pool, ...args: unknown[]) => unknown;
}

interface Admissions {
  /** The context has the admission until the pool has taken it. */
  readonly admissions?: Admit[];
}

const knownLibraries = new WeakSet();
const pools = shareState("hiddenPools", new WeakMap<object, object>());

/** Runs a function that takes one connection from a library's private pool. */
export function admitAtPool<T>(library: object, admit: Admit, take: () => T): T {
  if (!knownLibraries.has(library)) listLoadedPrototypes("pg-pool", "index.js").forEach(watchPoolClass);
  knownLibraries.add(library);
  const context = { ...currentContext(), admissions: [(pool: object, size: number | undefined) => (pools.set(library, pool), admit(pool, size))] };
  return runIn(context, take);
}

/** Sends the acquire event of a library's pool for a loan, after the join. Returns the function that ends the loan. */
export function announceLoan(library: object, route: Route, loan: Loan): () => void {
  const pool = pools.get(library);
  const client = pg.bindLoan(route, loan, pool && pg.findEvents(pool));
  return () => client.release();
}

/** Lets a library take and release the branch's client as if its pool had lent it, so the library runs its hooks for a loan. */
export async function repeatCheckout(library: object, route: Route, loan: Loan, takeAndRelease: () => Promise<unknown>): Promise<void> {
  if (!(pools.get(library) as Pool | undefined)?._clients) return;
  await loan.run(() => runWith({ reserved: (route.client() as Client).connection }, takeAndRelease));
}

/** Makes the pools of a class wait for the admission in the context. Other calls pass through. */
export function watchPoolClass(prototype: unknown): void {
  if (typeof (prototype as Partial<Pool> | undefined)?.connect !== "function") return;
  patchMethod(prototype as Pool, "connect", (connect, [callback], pool) => {
    const { reserved } = currentContext();
    const client = reserved && callback === undefined && pool._clients?.find(({ connection }) => connection === reserved);
    if (client) return Promise.resolve(client);
    // A new socket inherits the context, so only the first call may use the admission.
    const admit = callback === undefined ? (currentContext() as Admissions).admissions?.pop() : undefined;
    return admit ? admit(pool, pg.readPoolSize(pool)).then(() => connect()) : connect();
  });
}
