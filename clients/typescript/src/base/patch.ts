import { types } from "node:util";

import { shareState } from "./shared.js";

type Method = (...args: never[]) => unknown;

// For each patched method, the function that applies the patch again if it is gone.
const patches = shareState("patches", new WeakMap<object, Map<string, () => boolean>>());
// The objects with a patch that has wrapped a spy. Restoring the spy removes the patch, and a test can do that several times.
const spiedOwners = shareState("spiedOwners", new Set<WeakRef<object>>());

/**
 * Wraps a method of a library's object or prototype once, and reports whether this call has wrapped it. `proceed` calls the
 * original method with all arguments; its own arguments replace the first ones. The method keeps its length and properties.
 */
export function patchMethod<K extends string, O extends Record<K, Method>>(
  owner: O,
  name: K,
  wrapper: (proceed: (...first: unknown[]) => ReturnType<O[K]>, args: Parameters<O[K]>, self: O) => unknown,
): boolean {
  const names = patches.get(owner) ?? new Map<string, () => boolean>();
  if (names.has(name)) return false;
  const parent = Object.getPrototypeOf(owner) as O | null;
  const isInherited = parent?.[name] === owner[name];
  const wrapped = owner[name];
  const isSpy = !isInherited && mayBeSpy(wrapped, name);
  // A later spy or wrapper calls the patch of a real method, so only the return of that method removes the patch.
  const isGone = () => (isSpy ? owner[name] !== patched : owner[name] === wrapped);
  const patched = new Proxy(wrapped, {
    apply(original, self: O | undefined, args: Parameters<O[K]>) {
      // A tracer may have patched the class since.
      const method = parent && isInherited ? parent[name] : original;
      const proceed = (...first: unknown[]) =>
        Reflect.apply(method, self ?? owner, [...first, ...args.slice(first.length)]) as ReturnType<O[K]>;
      return wrapper(proceed, args, self ?? owner);
    },
  });
  owner[name] = patched;
  patches.set(owner, names.set(name, () => isGone() && names.delete(name) && patchMethod(owner, name, wrapper)));
  if (isSpy && ![...spiedOwners].some((reference) => reference.deref() === owner)) spiedOwners.add(new WeakRef(owner));
  return true;
}

/** Applies the patches again that the end of a spy has removed, and reports whether there were any. */
export function repairPatches(): boolean {
  let hasRepaired = false;
  for (const reference of spiedOwners) {
    const owner = reference.deref();
    if (owner) for (const repair of [...(patches.get(owner)?.values() ?? [])]) hasRepaired = repair() || hasRepaired;
    else spiedOwners.delete(reference);
  }
  return hasRepaired;
}

/** A method that its class has declared has the name of its key, and no prototype. */
function mayBeSpy(method: Method, name: string): boolean {
  return types.isProxy(method) || method.name !== name || Object.hasOwn(method, "prototype");
}
