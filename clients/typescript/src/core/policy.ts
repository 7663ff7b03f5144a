/** The rules for joins. A client of `connect` always has a `Registry`. Only compat/unregistered.ts sets the optional members. */
export interface Policy {
  /** The pool or library instance of each registered resource. */
  readonly sources: ReadonlyMap<string, object>;
  /** The registration of each routing key. A replaced pool keeps its entry, so its work cannot commit on its own. */
  readonly registrations: WeakMap<object, { readonly resource: string; readonly source: object }>;
  /** Work joins the transaction of its context. Test fixtures and called services need that. */
  readonly joinsByContext: boolean;
  /** A second join of the same pool throws, instead of returning the same object. */
  readonly refusesSecondJoin?: true;
  /** A rollback that a database has caused does not get the class of the library's error. */
  readonly keepsErrorClass?: true;
  /** A client may join after its BEGIN. The earlier work then commits too. */
  readonly adoptsOpenTransactions?: true;
  /** A rollback to a savepoint may undo the work of another inner transaction. */
  readonly ignoresSavepoints?: true;
  /** Reports whether a new transaction ignores the transactions around it. `outer` is the innermost transaction of gavel. */
  ignoresOuter?(outer: { readonly policy: Policy; readonly isOpen: boolean } | undefined): boolean;
}

/** How one pool or instance of a library is routed. */
export interface Routing {
  /** Identifies the pool. Objects that share a pool have the same key. */
  readonly key: object;
  /** A transaction that uses only this pool needs no coordinator, even without the option `plainCommit`. */
  readonly commitsAlone?: boolean | undefined;
  /** Patches the library. A second call has no effect. */
  install(): void;
}

/** The sources and routing keys of all clients of this copy of the package. */
export const registeredInCopy = new WeakSet();

/** The pools that an application has registered with one client, and the rules for their transactions. */
export class Registry implements Policy {
  readonly sources = new Map<string, object>();
  readonly registrations: Policy["registrations"] = new WeakMap();
  readonly joinsByContext = true;
  readonly routings = new Map<string, Routing>();

  constructor(private readonly findRouting: (source: object) => Routing) {}

  addSource(resource: string, source: object): void {
    if (this.sources.get(resource) === source) return;
    const routing = this.findRouting(source);
    const other = this.registrations.get(routing.key)?.resource ?? resource;
    if (other !== resource) throw new TypeError(`the pool for ${resource} is already registered as ${other}`);
    routing.install();
    this.sources.set(resource, source);
    this.routings.set(resource, routing);
    this.registrations.set(routing.key, { resource, source });
    registeredInCopy.add(source).add(routing.key);
  }
}
