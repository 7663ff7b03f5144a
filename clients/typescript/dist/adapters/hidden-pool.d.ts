import type { Admit } from "./lease.js";
/** Runs a function that takes one connection from a library's private pool. */
export declare function admitAtPool<T>(library: object, admit: Admit, take: () => T): T;
/** Makes the pools of a class wait for the admission in the context. Other calls pass through. */
export declare function watchPoolClass(prototype: unknown): void;
