import type { Loan } from "../core/borrowers.js";
import type { Route } from "../core/context.js";
import type { Admit, Lease } from "../core/lease.js";
import type { Routing } from "../core/registry.js";
import type { PoolEvents } from "./pool-events.js";

/** What the libraries' adapters need of the driver below them. */
export interface Connector {
  isPool(source: object): boolean;
  /** Returns the maximum number of connections. A wrapper may hide it. */
  readPoolSize(pool: object): number | undefined;
  /** Takes a connection out of a pool until the end of the transaction. */
  checkOut(pool: object, admit: Admit): Promise<Lease>;
  /** Uses a connection that the program has opened. */
  lendClient(client: object): Lease;
  routePool(pool: object): Routing;
  /** Returns the branch's connection in place of a connection from the pool. */
  borrowClient(route: Route, events: PoolEvents | undefined): Promise<object>;
  /** Is `borrowClient` after the join, for a library whose adapter begins and ends the loan's transactions. */
  bindLoan(route: Route, loan: Loan, events: PoolEvents | undefined): { release(): void };
  /** Returns the events of one of the driver's pools. */
  findEvents(pool: object): PoolEvents;
  /** Applies `checkUnjoined` to a real connection of a registered pool, and returns the connection. */
  watchClient(key: object, client: object): object;
}
