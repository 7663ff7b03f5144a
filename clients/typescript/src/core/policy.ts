import { runWith } from "./context.js";

/** The rules that `Gavel.register` changes. Until that call, a client has the policy of legacy.ts. */
export interface Policy {
  /** The pool or library instance of each registered resource. */
  readonly sources: ReadonlyMap<string, object>;
  /** The resource of each routing key. */
  readonly resources: ReadonlyMap<object, string>;
  /** Work joins the transaction of its context. Test fixtures and called services need that. */
  readonly joinsByContext: boolean;
  /** A second join of the same pool returns the same object. */
  readonly reusesJoins: boolean;
  /** A rollback that a database has caused gets the class of the library's error. */
  readonly usesLibraryErrors: boolean;
  /** A client may join after its BEGIN. The earlier work then commits too. */
  readonly adoptsOpenTransactions: boolean;
  /** A rollback to a savepoint must not undo the work of another inner transaction. */
  readonly checksSavepoints: boolean;
  /** Runs a function that takes a branch's connection from its pool. */
  acquireConnection<T>(acquire: () => T): T;
  /** Reports whether a new transaction ignores the transactions around it. `outer` is the innermost transaction of gavel. */
  ignoresOuter(outer: { readonly policy: Policy; readonly isOpen: boolean } | undefined): boolean;
}

/** How one pool or instance of a library is routed. */
export interface Routing {
  /** Identifies the pool. Objects that share a pool have the same key. */
  readonly key: object;
  /** Patches the library. A second call has no effect. */
  install(): void;
}

/** The pools that an application has registered with one client, and the rules for their transactions. */
export class Registry implements Policy {
  readonly sources = new Map<string, object>();
  readonly resources = new Map<object, string>();
  readonly joinsByContext = true;
  readonly reusesJoins = true;
  readonly usesLibraryErrors = true;
  readonly adoptsOpenTransactions = false;
  readonly checksSavepoints = true;

  constructor(private readonly findRouting: (source: object) => Routing) {}

  addSource(resource: string, source: object): void {
    if (this.sources.get(resource) === source) return;
    if (this.sources.has(resource)) throw new TypeError(`${resource} is already registered with another pool`);
    const routing = this.findRouting(source);
    const other = this.resources.get(routing.key);
    if (other !== undefined) throw new TypeError(`the pool for ${resource} is already registered as ${other}`);
    routing.install();
    this.sources.set(resource, source);
    this.resources.set(routing.key, resource);
  }

  acquireConnection<T>(acquire: () => T): T {
    return runWith({ isAcquiring: true }, acquire);
  }

  ignoresOuter(): boolean {
    return false;
  }
}
