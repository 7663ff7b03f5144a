import type { Admit, Lease } from "./lease.js";
import type { Routing } from "./route.js";
/** A PrismaClient, whose transaction clients have the type T. */
export interface PrismaSource<T> {
    $transaction(run: (tx: T) => Promise<never>): unknown;
}
interface Prisma {
    readonly $connect?: unknown;
    readonly _engineConfig: {
        readonly adapter?: {
            readonly adapterName?: string;
        };
    };
    $executeRawUnsafe(sql: string): PromiseLike<unknown>;
    $transaction(run: (tx: Prisma) => Promise<void>, options: {
        maxWait: number;
        timeout: number;
    }): Promise<void>;
    /** Extended clients and transaction clients inherit from this client. */
    readonly _originalClient: Prisma;
    readonly _requestHandler: {
        readonly dataloader: {
            readonly options: {
                batchBy: (request: Request) => string | undefined;
            };
        };
        request(request: Request): Promise<unknown>;
    };
    _transactionWithCallback: (this: Prisma, call: Call & {
        callback: (tx: Prisma) => unknown;
    }) => Promise<unknown>;
    _transactionWithArray: (this: Prisma, call: Call & {
        promises: PromiseLike<unknown>[];
    }) => Promise<unknown>;
    _createPrismaPromise(run: (transaction: object) => object): PromiseLike<object>;
    _createItxClient: (this: Prisma, transaction: object, scope: string, scopes: {
        stack: string[];
    }) => Prisma;
}
interface Request {
    readonly transaction?: {
        readonly kind?: string;
    };
}
interface Call {
    readonly options?: {
        readonly isolationLevel?: string;
    };
}
export declare function isPrisma(source: object): source is Prisma;
export declare function routePrisma(prisma: Prisma): Routing;
export declare function adaptPrisma(prisma: Prisma, admit: Admit): Promise<Lease>;
export {};
