/** How one pool or instance of a library is routed. */
export interface Routing {
  /** Identifies the pool. Objects that share a pool have the same key. */
  readonly key: object;
  /** Patches the library. A second call has no effect. */
  install(): void;
}

/** The sources and routing keys of all clients of this copy of the package. */
export const registeredInCopy = new WeakSet();

/** The pools that an application has registered with one client. */
export class Registry {
  /** The pool or library instance of each resource. */
  readonly sources = new Map<string, object>();
  /** The registration of each routing key. A replaced pool keeps its entry, so its work cannot commit on its own. */
  readonly registrations = new WeakMap<object, { readonly resource: string; readonly source: object }>();

  constructor(private readonly findRouting: (source: object) => Routing) {}

  addSource(resource: string, source: object): void {
    if (this.sources.get(resource) === source) return;
    const routing = this.findRouting(source);
    const other = this.registrations.get(routing.key)?.resource ?? resource;
    if (other !== resource) throw new TypeError(`the pool for ${resource} is already registered as ${other}`);
    routing.install();
    this.sources.set(resource, source);
    this.registrations.set(routing.key, { resource, source });
    registeredInCopy.add(source).add(routing.key);
  }
}
