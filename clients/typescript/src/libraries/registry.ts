import { routingOf } from "./index.js";

const installed = new WeakSet();

/** The pools that an application has registered with one client. */
export class Registry {
  /** The pool or library instance of each resource. */
  readonly sources = new Map<string, object>();
  /** The resource of each routing key. */
  readonly resources = new Map<object, string>();

  add(resource: string, source: object): void {
    if (this.sources.get(resource) === source) return;
    if (this.sources.has(resource)) throw new TypeError(`${resource} is already registered with another pool`);
    const routing = routingOf(source);
    const other = this.resources.get(routing.key);
    if (other !== undefined) throw new TypeError(`the pool for ${resource} is already registered as ${other}`);
    if (!installed.has(routing.key)) routing.install();
    installed.add(routing.key);
    this.sources.set(resource, source);
    this.resources.set(routing.key, resource);
  }
}
