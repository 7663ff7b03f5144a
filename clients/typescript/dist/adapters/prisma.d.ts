import type { Lease } from "./lease.js";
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
}
export declare function isPrisma(source: object): source is Prisma;
export declare function adaptPrisma(prisma: Prisma): Promise<Lease>;
export {};
