import { runWith } from "../context.js";
import type { PgClient } from "../pg.js";
import { alreadyBegun, checkParts, wrongDriver } from "./lease.js";
import type { Lease } from "./lease.js";

/** A PrismaClient, whose transaction clients have the type T. */
export interface PrismaSource<T> {
  $transaction(run: (tx: T) => Promise<never>): unknown;
}

interface Prisma {
  readonly $connect?: unknown;
  readonly _engineConfig: { readonly adapter?: { readonly adapterName?: string } };
  $executeRawUnsafe(sql: string): PromiseLike<unknown>;
  $transaction(run: (tx: Prisma) => Promise<void>, options: { maxWait: number; timeout: number }): Promise<void>;
}

// The transaction's timeout replaces Prisma's limits of 2 s for a connection and 5 s for the work.
const unlimited = { maxWait: 2 ** 31 - 1, timeout: 2 ** 31 - 1 };

export function isPrisma(source: object): source is Prisma {
  return typeof (source as Partial<Prisma>).$executeRawUnsafe === "function";
}

export function adaptPrisma(prisma: Prisma): Promise<Lease> {
  if (!prisma.$connect) throw alreadyBegun("Prisma", "the PrismaClient");
  checkParts("Prisma", prisma, "_engineConfig");
  const adapter = prisma._engineConfig.adapter?.adapterName;
  if (adapter !== "@prisma/adapter-pg") throw wrongDriver("Prisma", adapter ?? "no adapter", "@prisma/adapter-pg");
  return begin(prisma);
}

/** Prisma has transactions only around a function, so that function waits for the outcome. */
function begin(prisma: Prisma): Promise<Lease> {
  const rollback = new Error("the transaction is not committed");
  let tx: Prisma;
  let end: (isCommitted: boolean) => void;
  let ended: Promise<void>;
  const lease: Lease = {
    connection: { query: async (sql: string) => await tx.$executeRawUnsafe(sql) } as PgClient,
    isBegun: true,
    open: () => tx,
    release: async ({ kind }) => {
      end(kind === "committed");
      await ended.catch((error: unknown) => {
        if (error !== rollback) throw error;
      });
    },
  };
  return new Promise((resolve, reject) => {
    const hold = async (client: Prisma) => {
      tx = client;
      resolve(lease);
      if (!(await new Promise<boolean>((decide) => (end = decide)))) throw rollback;
    };
    ended = runWith({ ending: lease }, () => prisma.$transaction(hold, unlimited));
    ended.catch(reject);
  });
}
