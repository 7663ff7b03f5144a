import { AsyncLocalStorage } from "node:async_hooks";
const outside = { scopes: [], locks: [] };
const storage = new AsyncLocalStorage();
export function currentContext() {
    return storage.getStore() ?? outside;
}
/** Runs a function in the current context, with some parts replaced. */
export function runWith(changes, run) {
    return storage.run({ ...currentContext(), ...changes }, run);
}
/** Runs a function outside all transactions and locks. */
export function runOutside(run) {
    return storage.run(outside, run);
}
