import { shareState } from "./shared.js";

type Method = (...args: never[]) => unknown;

const patchedNames = shareState("patchedNames", new WeakMap<object, Set<string>>());

/**
 * Wraps a method of a library's object or prototype once, and reports whether this call has wrapped it. `proceed` calls the
 * original method with all arguments; its own arguments replace the first ones. The method keeps its length and properties.
 */
export function patchMethod<K extends string, O extends Record<K, Method>>(
  owner: O,
  name: K,
  wrapper: (proceed: (...first: unknown[]) => ReturnType<O[K]>, args: Parameters<O[K]>, self: O) => unknown,
): boolean {
  const names = patchedNames.get(owner) ?? new Set();
  const parent = Object.getPrototypeOf(owner) as O | null;
  const isInherited = parent?.[name] === owner[name];
  // The end of a test's mock can remove the patch.
  if (names.has(name) && !isInherited) return false;
  owner[name] = new Proxy(owner[name], {
    apply(original, self: O | undefined, args: Parameters<O[K]>) {
      // A tracer may have patched the class since.
      const method = parent && isInherited ? parent[name] : original;
      const proceed = (...first: unknown[]) =>
        Reflect.apply(method, self ?? owner, [...first, ...args.slice(first.length)]) as ReturnType<O[K]>;
      return wrapper(proceed, args, self ?? owner);
    },
  });
  patchedNames.set(owner, names.add(name));
  return true;
}
