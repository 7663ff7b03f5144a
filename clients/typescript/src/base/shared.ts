// A process can load several copies of this package, through nested node_modules or several bundles. They patch the same
// libraries and use the same connections, so they need one state.

// Other versions call the shared objects. So add members to those objects, but do not rename or remove any.
const key = Symbol.for("@gavel-tx/client");
const globals = globalThis as unknown as Record<symbol, Map<string, unknown> | undefined>;
const values = (globals[key] ??= new Map<string, unknown>());

/** Returns the value that the first copy of the package has passed for a name. */
export function shareState<T>(name: string, initial: T): T {
  if (!values.has(name)) values.set(name, initial);
  return values.get(name) as T;
}
