import { checkNames } from "../base/library.js";
import type { Library } from "../base/library.js";
import { patchMethod } from "../base/patch.js";
import { shareState } from "../base/shared.js";
import { Loan } from "../core/borrowers.js";
import { currentContext, runBlock, runWith } from "../core/context.js";
import type { Context, Route } from "../core/context.js";
import { runAsQuery, runNested } from "../core/helpers.js";
import type { Admit, Lease } from "../core/lease.js";
import type { Routing } from "../core/registry.js";
import { alreadyBegun, wrongDriver } from "./errors.js";
import { admitAtPool, announceLoan } from "./hidden-pool.js";
import { findRoute, markLocal } from "./route.js";

export const library = {
  title: "Prisma", packageName: "@prisma/client", minimumVersion: "7",
  names: {
    client: ["_engineConfig"],
    registered: ["_originalClient", "_createPrismaPromise"],
    root: [
      "_transactionWithCallback", "_transactionWithArray", "_createItxClient", "_requestHandler.request",
      "_requestHandler.dataloader.options.batchBy",
    ],
  },
  optionalNames: {
    client: ["_engineConfig.adapter.adapterName"],
  },
} satisfies Library;

/** A PrismaClient, whose transaction clients have the type T. */
export interface PrismaSource<T> {
  $transaction(run: (tx: T) => Promise<never>): unknown;
}

interface Prisma {
  readonly $connect?: unknown;
  readonly _engineConfig: { readonly adapter?: { readonly adapterName?: string } };
  $executeRawUnsafe(sql: string): PromiseLike<unknown>;
  $transaction(run: (tx: Prisma) => Promise<void>, options: { maxWait: number; timeout: number }): Promise<void>;
  /** Extended clients and transaction clients inherit from this client. */
  readonly _originalClient: Prisma;
  readonly _requestHandler: {
    readonly dataloader: { readonly options: { batchBy: (request: Request) => string | undefined } };
    request(request: Request): Promise<unknown>;
  };
  _transactionWithCallback: (this: Prisma, call: Call & { callback: (tx: Prisma) => unknown }) => Promise<unknown>;
  _transactionWithArray: (this: Prisma, call: Call & { promises: PrismaPromise[] }) => Promise<unknown>;
  _createPrismaPromise(run: (transaction: object) => object): PromiseLike<object>;
  _createItxClient: (this: Prisma, transaction: object, scope: string, scopes: { stack: string[] }) => Prisma;
}

interface PrismaPromise extends PromiseLike<unknown> {
  /** Runs the request in a transaction. Prisma calls it for each request of a batch. */
  requestTransaction?(transaction: object): PromiseLike<unknown>;
}

interface Request {
  readonly transaction?: { readonly kind?: string };
}

interface Call {
  readonly options?: { readonly isolationLevel?: string };
}

// The transaction's timeout replaces Prisma's limits of 2 s for a connection and 5 s for the work.
const unlimited = { maxWait: 2 ** 31 - 1, timeout: 2 ** 31 - 1 };
// Each inner transaction has its own copy of Prisma's record, so a request shows which client or batch has sent it.
const senders = shareState("prisma.senders", new WeakMap<object, Pick<Context, "helper" | "borrowers">>());

export function isPrisma(source: object): source is Prisma {
  return typeof (source as Partial<Prisma>).$executeRawUnsafe === "function";
}

function checkPrisma(prisma: Prisma): void {
  if (!prisma.$connect) throw alreadyBegun("Prisma", "the PrismaClient");
  checkNames(library, "client", prisma);
  const adapter = prisma._engineConfig.adapter?.adapterName;
  if (adapter !== "@prisma/adapter-pg") throw wrongDriver("Prisma", adapter ?? "no adapter", "@prisma/adapter-pg, and not at MariaDB and MySQL");
}

export function routePrisma(prisma: Prisma): Routing {
  checkPrisma(prisma);
  checkNames(library, "registered", prisma);
  const root = prisma._originalClient;
  checkNames(library, "root", root);
  const install = () => {
    routeRequests(root);
    routeTransactions(root);
  };
  return { key: root, install };
}

function routeRequests(root: Prisma): void {
  // Prisma's transactions that the program begins outside gavel's transactions.
  const unjoined = new WeakSet();
  patchMethod(root, "_createItxClient", (create, [transaction], client) => {
    if (client.$connect && !currentContext().isAcquiring && !findRoute(root)) unjoined.add(transaction);
    // A savepoint has a new record.
    const { helper, borrowers } = currentContext();
    if (!client.$connect && !senders.has(transaction)) senders.set(transaction, helper ? { helper, borrowers } : {});
    return create();
  });
  // Below this method, Prisma batches the requests of different contexts.
  patchMethod(root._requestHandler, "request", async (send, [request]) => {
    const [route, { transaction }] = [findRoute(root), request];
    if (route && transaction && unjoined.has(transaction)) throw route.refuseUnjoined();
    if (!route || transaction) {
      const sender = transaction && senders.get(transaction);
      return await (sender?.helper === currentContext().helper ? send() : runWith({ helper: undefined, ...sender }, () => send()));
    }
    let isAnnounced = false;
    const loan = runAsQuery(() => new Loan(route.resource), () => isAnnounced);
    const routed = { ...request, transaction: await findTransaction(route) };
    const release = announceLoan(root._engineConfig, route, loan);
    isAnnounced = true;
    return await loan.run(() => send(routed)).finally(release);
  });
  // A batch runs in the context of another request, but savepoints and settings need each statement's own context.
  patchMethod(root._requestHandler.dataloader.options, "batchBy", (batchBy, [request]) => {
    const { blocks, helper } = currentContext();
    return request.transaction?.kind === "itx" && (blocks ?? (helper && helper.kind !== "query")) ? undefined : batchBy();
  });
}

/** A transaction client has no `$connect`, and keeps Prisma's own savepoints. */
function routeTransactions(root: Prisma): void {
  patchMethod(root, "_transactionWithCallback", async (proceed, [call], client) => {
    const route = client.$connect ? findRoute(root) : undefined;
    const callback = markLocal([root], call.callback);
    if (!client.$connect) {
      const [{ borrowers }, sender] = [currentContext(), senders.get(await client._createPrismaPromise((transaction) => transaction))];
      const nested = (tx: Prisma) => runWith({ helper: undefined, borrowers }, () => callback(tx));
      return await runWith({ helper: undefined, ...sender }, () => proceed({ ...call, callback: nested }));
    }
    if (!route) return await proceed({ ...call, callback });
    return await runInner(root, route, call, (transaction) => callback(client._createItxClient(transaction, "gavel", { stack: ["gavel"] })));
  });
  patchMethod(root, "_transactionWithArray", async (proceed, [call]) => {
    const route = findRoute(root);
    if (!route) return await proceed();
    return await runInner(root, route, call, async (transaction) => {
      const results: unknown[] = [];
      for (const query of call.promises) results.push(await (query.requestTransaction?.(transaction) ?? query));
      return results;
    });
  });
}

/** Returns Prisma's record of the branch's transaction. */
async function findTransaction(route: Route): Promise<object> {
  return await ((await route.joinAsBlock()) as Prisma)._createPrismaPromise((transaction) => transaction);
}

/** Runs an inner transaction, which gets its own record. */
async function runInner(root: Prisma, route: Route, { options }: Call, work: (transaction: object) => unknown): Promise<unknown> {
  return await runBlock(await route.begin(options?.isolationLevel), async () => {
    const [transaction, loan] = [{ ...(await findTransaction(route)) }, new Loan(route.resource)];
    const release = announceLoan(root._engineConfig, route, loan);
    senders.set(transaction, { helper: loan.beginTransaction(), borrowers: loan.borrowers });
    try {
      return await runNested(loan.helper, async () => await work(transaction));
    } finally {
      loan.endTransaction();
      release();
    }
  });
}

export function adaptPrisma(prisma: Prisma, admit: Admit): Promise<Lease> {
  checkPrisma(prisma);
  return admitAtPool(prisma._engineConfig, admit, () => beginLease(prisma));
}

/** Prisma has transactions only around a function, so that function waits for the outcome. */
function beginLease(prisma: Prisma): Promise<Lease> {
  const rollback = new Error("the transaction is not committed");
  let tx: Prisma;
  let end: (isCommitted: boolean) => void;
  let ended: Promise<void>;
  let wrapped: object | undefined;
  const lease: Lease = {
    connection: { query: async (sql: string) => await tx.$executeRawUnsafe(sql) },
    isBegun: true,
    open: () => tx,
    // Prisma translates an error only in its own commit. That COMMIT gets the error from the guard, and is not sent.
    onCommitError: (error) => void (lease.commitError = error),
    wrapError: () => wrapped,
    release: async ({ kind }) => {
      end(kind === "committed" || lease.commitError !== undefined);
      await ended.catch((error: unknown) => {
        if (lease.commitError) wrapped = error as object;
        else if (error !== rollback) throw error;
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
