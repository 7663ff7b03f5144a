import { currentContext, runWith } from "../core/context.js";
import type { Route } from "../core/context.js";
import { alreadyBegun, checkParts, wrongDriver } from "../core/lease.js";
import type { Admit, Lease } from "../core/lease.js";
import type { PgClient } from "../postgres/pg.js";
import { admitAtPool } from "./hidden-pool.js";
import { findRoute, markLocal, runBlock } from "./route.js";
import type { Routing } from "./route.js";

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
  _transactionWithArray: (this: Prisma, call: Call & { promises: PromiseLike<unknown>[] }) => Promise<unknown>;
  _createPrismaPromise(run: (transaction: object) => object): PromiseLike<object>;
  _createItxClient: (this: Prisma, transaction: object, scope: string, scopes: { stack: string[] }) => Prisma;
}

interface Request {
  readonly transaction?: { readonly kind?: string };
}

interface Call {
  readonly options?: { readonly isolationLevel?: string };
}

// The transaction's timeout replaces Prisma's limits of 2 s for a connection and 5 s for the work.
const unlimited = { maxWait: 2 ** 31 - 1, timeout: 2 ** 31 - 1 };

export function isPrisma(source: object): source is Prisma {
  return typeof (source as Partial<Prisma>).$executeRawUnsafe === "function";
}

function checkPrisma(prisma: Prisma): void {
  if (!prisma.$connect) throw alreadyBegun("Prisma", "the PrismaClient");
  checkParts("Prisma", prisma, "_engineConfig");
  const adapter = prisma._engineConfig.adapter?.adapterName;
  if (adapter !== "@prisma/adapter-pg") throw wrongDriver("Prisma", adapter ?? "no adapter", "@prisma/adapter-pg");
}

export function routePrisma(prisma: Prisma): Routing {
  checkPrisma(prisma);
  checkParts("Prisma", prisma, "_originalClient", "_requestHandler", "_createPrismaPromise");
  const root = prisma._originalClient;
  checkParts("Prisma", root, "_transactionWithCallback", "_transactionWithArray", "_createItxClient");
  checkParts("Prisma", root._requestHandler, "dataloader");
  const install = () => {
    const unjoined = trackUnjoined(root);
    // Below this method, Prisma batches the requests of different contexts.
    const send = root._requestHandler.request.bind(root._requestHandler);
    root._requestHandler.request = async (request) => {
      const [route, { transaction }] = [findRoute(root), request];
      if (route && transaction && unjoined.has(transaction)) throw route.refuseUnjoined();
      return await send(route && !transaction ? { ...request, transaction: await transactionOf(route) } : request);
    };
    // A batch runs in the context of another request, and the check of savepoints needs each statement's own context.
    const { options } = root._requestHandler.dataloader;
    const { batchBy } = options;
    options.batchBy = (request) => (request.transaction?.kind === "itx" && currentContext().blocks ? undefined : batchBy(request));
    routeTransactions(root);
  };
  return { key: root, install };
}

/** Returns the set of Prisma's transactions that the program begins outside gavel's transactions. */
function trackUnjoined(root: Prisma): WeakSet<object> {
  const [unjoined, create] = [new WeakSet(), root._createItxClient];
  root._createItxClient = function (transaction, ...rest) {
    if (this.$connect && !currentContext().isAcquiring && !findRoute(root)) unjoined.add(transaction);
    return create.call(this, transaction, ...rest);
  };
  return unjoined;
}

/** A transaction client has no `$connect`, and keeps Prisma's own savepoints. */
function routeTransactions(root: Prisma): void {
  const { _transactionWithCallback: withCallback, _transactionWithArray: withArray } = root;
  root._transactionWithCallback = async function (call) {
    const route = this.$connect ? findRoute(root) : undefined;
    const callback = markLocal(call.callback);
    if (!route) return await withCallback.call(this, { ...call, callback });
    return await runBlock(await route.begin(call.options?.isolationLevel), async () =>
      await callback(this._createItxClient(await transactionOf(route), "gavel", { stack: ["gavel"] })));
  };
  root._transactionWithArray = async function (call) {
    const route = findRoute(root);
    if (!route) return await withArray.call(this, call);
    return await runBlock(await route.begin(call.options?.isolationLevel), async () => {
      const results = [];
      for (const query of call.promises) results.push(await query);
      return results;
    });
  };
}

/** Returns Prisma's record of the branch's transaction. */
async function transactionOf(route: Route): Promise<object> {
  return await ((await route.join()) as Prisma)._createPrismaPromise((transaction) => transaction);
}

export function adaptPrisma(prisma: Prisma, admit: Admit): Promise<Lease> {
  checkPrisma(prisma);
  return admitAtPool(prisma._engineConfig, admit, () => begin(prisma));
}

/** Prisma has transactions only around a function, so that function waits for the outcome. */
function begin(prisma: Prisma): Promise<Lease> {
  const rollback = new Error("the transaction is not committed");
  let tx: Prisma;
  let end: (isCommitted: boolean) => void;
  let ended: Promise<void>;
  let wrapped: object | undefined;
  const lease: Lease = {
    connection: { query: async (sql: string) => await tx.$executeRawUnsafe(sql) } as PgClient,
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
