// Keeps the transactions of one client from deadlocking on connection pools. Each request for a connection passes the gate
// before it goes to its pool. docs/internals/pools.md has the rules, which all four clients share.
import { emitWarning } from "../base/errors.js";

// For this many milliseconds, names alone can keep a request from a free connection.
const overdueAfter = 1000;
// How long a cycle with a separate transaction lasts before its warning.
const nestedCycleDelay = 5000;
const nestedCycleCure = "make the pool larger than the number of concurrent callers";
// Limits History.unused. Above half of it, names count as mostly unused.
const maxUnused = 16;
// It is subtracted from History.unused for a user without an unused name.
const usedWeight = 3;

/** The gate's record of one resource. It outlasts the requests. */
interface History {
  /** The resources that a transaction has requested while it could hold this resource. */
  readonly next: Set<string>;
  /** Counts the recent users that started here and left a name unused. */
  unused: number;
}

interface Pool {
  readonly key: object;
  readonly resource: string;
  size: number;
  /** In the order of arrival. */
  readonly requests: Set<Request>;
  readonly history: History;
  /** A user of another pool has requested this pool since it was last idle. */
  wasSecond: boolean;
  /** A cycle with a separate transaction has outlasted its delay since the pool was last idle. */
  hadNestedCycle?: boolean;
}

interface Request {
  readonly user: PoolUser;
  readonly resource: string;
  readonly pool: Pool;
  state: "delayed" | "admitted" | "connected";
  isOverdue?: boolean;
  wake?: () => void;
}

/** One transaction at a gate. */
export interface PoolUser {
  /** The resources that the transaction has named. */
  readonly names: readonly string[];
  /** The transaction that has started this separate transaction, and probably waits for it. */
  outer?: PoolUser | undefined;
  /** Only the gate changes them. */
  requests: Request[];
  /** Makes the transaction roll back. */
  onDeadlock(resource: string, reason: string): void;
}

/** Tracks the connections of one client's transactions. */
export class PoolGate {
  // Only the pools with requests.
  readonly #pools = new Map<object, Pool>();
  readonly #delayed = new Set<Request>();
  readonly #histories = new Map<string, History>();
  // The requests of separate transactions that have no connection yet, and the delay of their cycles.
  readonly #nested = new Map<Request, number>();
  #nestedTimer: NodeJS.Timeout | undefined;

  /**
   * Returns when the user may wait for a pool, or has left. That takes at most half of the milliseconds in `left`, because
   * the names that make a cycle possible may never be used.
   */
  async request(user: PoolUser, resource: string, key: object, size: number, left: number): Promise<void> {
    const history = this.#histories.get(resource) ?? { next: new Set(), unused: 0 };
    this.#histories.set(resource, history);
    const pool = this.#pools.get(key) ?? { key, resource, size, requests: new Set(), history, wasSecond: false };
    const request: Request = { user, resource, pool, state: "delayed" };
    pool.size = size;
    this.#pools.set(key, pool);
    pool.requests.add(request);
    recordOrder(request);
    user.requests.push(request);
    this.#delayed.add(request);
    if (user.outer) this.#nested.set(request, Math.min(nestedCycleDelay, left / 2));
    this.#admitAll();
    if (!this.#delayed.has(request)) return;
    const overdue = setTimeout(() => {
      request.isOverdue = true;
      this.#admitAll();
    }, overdueAfter);
    const timer = setTimeout(() => {
      this.#admitRequest(request);
      this.#admitAll();
    }, left / 2);
    await new Promise<void>((resolve) => (request.wake = resolve));
    clearTimeout(overdue);
    clearTimeout(timer);
  }

  /** Records that the pool of a resource has lent a connection. */
  connect(user: PoolUser, resource: string): void {
    for (const request of user.requests) if (request.resource === resource) request.state = "connected";
    this.#admitAll();
  }

  /** Removes the user's request at a resource, or all its requests. Call it before their connections are released. */
  leave(user: PoolUser, resource?: string): void {
    const removed = user.requests.filter((request) => resource === undefined || request.resource === resource);
    if (resource === undefined) {
      recordUse(user);
      user.outer = undefined; // A chain of transactions must not keep all of them in memory.
    }
    user.requests = user.requests.filter((request) => !removed.includes(request));
    for (const request of removed) {
      this.#admitRequest(request);
      request.pool.requests.delete(request);
      if (request.pool.requests.size === 0) this.#pools.delete(request.pool.key);
    }
    if (removed.length > 0) this.#admitAll();
  }

  /** Returns the cause and the cure if the user, or its separate transaction, waits for a pool that has had a cycle. */
  explainTimeout(user: PoolUser): string | undefined {
    // The first timeout ends the cycle, so the other members need `hadNestedCycle`.
    const stuck = this.#findNestedWaiter()?.pool;
    const waiter = [...this.#nested.keys()].find(({ pool, user: inner }) => (pool === stuck || pool.hadNestedCycle) && listNesting(inner).includes(user));
    return waiter && `${describeNestedCycle(waiter)}: ${nestedCycleCure}`;
  }

  #admitRequest(request: Request): void {
    if (!this.#delayed.delete(request)) return;
    request.state = "admitted";
    request.wake?.();
  }

  /** Admits the delayed requests that need not wait, and ends each proven cycle. */
  #admitAll(): void {
    // For each pool, the oldest delayed request of a user without a connection.
    const firsts: Request[] = [];
    const holders: Request[] = [];
    for (const request of this.#delayed) {
      if (!this.#mustDelay(request, firsts)) this.#admitRequest(request);
      else if (request.user.requests.some(isConnected)) holders.push(request);
      else if (!firsts.some(({ pool }) => pool === request.pool)) firsts.push(request);
    }
    if (holders.length > 0) this.#failVictim(holders);
    if (this.#nested.size > 0) this.#checkNestedCycle();
  }

  /**
   * Warns if transactions keep the connections that their separate transactions wait for. None of them fails: a transaction
   * that does not await its separate transaction ends the cycle, and the gate cannot see that.
   */
  #checkNestedCycle(isOverdue = false): void {
    const waiter = this.#findNestedWaiter();
    if (waiter && !isOverdue) {
      this.#nestedTimer ??= setTimeout(() => this.#checkNestedCycle(true), this.#nested.get(waiter));
      return;
    }
    clearTimeout(this.#nestedTimer);
    this.#nestedTimer = undefined;
    if (!waiter || waiter.pool.hadNestedCycle) return;
    waiter.pool.hadNestedCycle = true;
    emitWarning(describeNestedCycle(waiter), nestedCycleCure);
  }

  #findNestedWaiter(): Request | undefined {
    for (const request of this.#nested.keys()) if (isConnected(request) || !request.pool.requests.has(request)) this.#nested.delete(request);
    let cycle = [...this.#pools.values()].filter(isFull);
    for (let size = Infinity; cycle.length < size; ) {
      size = cycle.length;
      const waiting = cycle.flatMap(({ requests }) => [...requests].filter((request) => !isConnected(request)));
      const blocked = new Set(waiting.flatMap(({ user }) => listNesting(user)));
      cycle = cycle.filter((pool) => hasAtLeast(pool, pool.size, (request) => isConnected(request) && blocked.has(request.user)));
    }
    const isHolder = ({ requests }: PoolUser) => requests.some((held) => isConnected(held) && cycle.includes(held.pool));
    return [...this.#nested.keys()].filter(({ user, pool }) => cycle.includes(pool) && listNesting(user.outer).some(isHolder)).at(-1);
  }

  #mustDelay(request: Request, firsts: Request[]): boolean {
    const { user, pool } = request;
    if (user.requests.some(isConnected)) {
      if (!isFull(pool)) return false;
      const cycle = this.#findPossibleCycle([]);
      const isQueued = user.requests.some(({ state }) => state === "admitted");
      return (cycle.length > 0 && !isQueued ? cycle : this.#findPossibleCycle([request])).includes(pool);
    }
    if (user.names.length < 2 && user.requests.length < 2) return false;
    if (firsts.some((first) => first.pool === pool)) return true;
    if ([...this.#pools.values()].some((other) => lacksReservation(request, other))) return true;
    // Older requests count as admitted, so a busy pool cannot starve them.
    const cycle = isFull(pool) ? this.#findPossibleCycle([...firsts, request]) : [];
    return cycle.includes(pool) && (!request.isOverdue || isKnownCycle(cycle));
  }

  /** Ends a proven cycle, if there is one. It prefers a request for a resource that was not named. */
  #failVictim(candidates: Request[]): void {
    const cycle = this.#findCycle((request, other) => isConnected(request) && waitsFor(request.user, other));
    const members = candidates.filter(({ user, pool }) =>
      cycle.includes(pool) && user.requests.some((held) => isConnected(held) && cycle.includes(held.pool)));
    const victim = members.filter(({ user, resource }) => !user.names.includes(resource)).at(-1) ?? members[0];
    if (!victim) return;
    victim.user.onDeadlock(
      victim.resource,
      `deadlock between the connection pools of ${cycle.map(({ resource }) => resource).sort().join(", ")}: each connection ` +
        "belongs to a transaction that waits for another of these pools; name all databases in gavel.transaction, or use " +
        "them in a fixed order",
    );
    this.leave(victim.user);
  }

  /** Returns the pools that could deadlock if these requests were admitted. */
  #findPossibleCycle(assumed: Request[]): Pool[] {
    return this.#findCycle((request, other) =>
      (request.state !== "delayed" || assumed.includes(request)) && mayWaitFor(request.user, other));
  }

  /** Returns the largest set in which each pool is needed by another pool's request, and is filled by requests that need another. */
  #findCycle(needs: (request: Request, other: Pool) => boolean): Pool[] {
    const cycle = [...this.#pools.values()].filter(isFull);
    const isOutside = (pool: Pool) => {
      const others = cycle.filter((other) => other !== pool);
      return !others.some((other) => hasAtLeast(other, 1, (request) => needs(request, pool))) ||
        !hasAtLeast(pool, pool.size, (request) => others.some((other) => needs(request, other)));
    };
    for (let i = cycle.findIndex(isOutside); i >= 0; i = cycle.findIndex(isOutside)) cycle.splice(i, 1);
    return cycle;
  }
}

function describeNestedCycle({ resource }: Request): string {
  return `probable deadlock in the connection pool of ${resource}, whose transactions keep all connections while their ` +
    "separate transactions, such as REQUIRES_NEW, wait for more";
}

/** Returns a user and the transactions around it. */
function listNesting(user: PoolUser | undefined): PoolUser[] {
  return user ? [user, ...listNesting(user.outer)] : [];
}

/** Notes the pools that the user may hold while it waits for its new request. */
function recordOrder({ user, pool }: Request): void {
  for (const earlier of user.requests.filter((request) => request.pool !== pool)) {
    earlier.pool.history.next.add(pool.resource);
    pool.wasSecond = true;
    if (!isConnected(earlier)) pool.history.next.add(earlier.resource); // Parallel requests connect in any order.
  }
}

function recordUse({ requests, names }: PoolUser): void {
  const history = requests.at(0)?.pool.history;
  if (!history || names.length < 2) return;
  const change = requests.length < names.length ? 1 : -usedWeight;
  history.unused = Math.min(Math.max(history.unused + change, 0), maxUnused);
}

/** Reports whether transactions have gone from each of the pools to another of them. */
function isKnownCycle(pools: Pool[]): boolean {
  return pools.every(({ history }) => pools.some(({ resource }) => history.next.has(resource)));
}

/**
 * Reports whether users that name two pools start at both, and can fill one of them. One spare connection is not enough
 * there: its transaction may wait for a row of a transaction that waits for a pool.
 */
function lacksReservation(request: Request, other: Pool): boolean {
  const { user, pool } = request;
  const limit = Math.min(pool.size, other.size);
  if (other.resource === pool.resource || limit <= 0 || !user.names.includes(other.resource)) return false;
  if (!hasAtLeast(other, 1, (rival) => rival === rival.user.requests[0] && rival.user.names.includes(pool.resource))) return false;
  const isHarmless = seemsHarmless(request, other);
  const rivals = new Set([...listUsersNaming(pool, other.resource), ...(isHarmless ? [] : listUsersNaming(other, pool.resource))]);
  rivals.delete(user);
  return rivals.size >= (isHarmless ? pool.size : limit);
}

/** Reports whether transfers in both directions between the two pools are unlikely. */
function seemsHarmless({ pool, isOverdue = false }: Request, other: Pool): boolean {
  const unused = Math.max(pool.history.unused, other.history.unused);
  const hasTransfers = (pool.wasSecond || other.wasSecond) && (unused === 0 || isKnownCycle([pool, other]));
  return unused > maxUnused / 2 || (isOverdue && !hasTransfers);
}

function listUsersNaming({ requests }: Pool, resource: string): PoolUser[] {
  return [...requests].filter(({ state, user }) => state !== "delayed" && user.names.includes(resource)).map(({ user }) => user);
}

function isConnected({ state }: Request): boolean {
  return state === "connected";
}

function isFull({ requests, size }: Pool): boolean {
  return size > 0 && requests.size >= size;
}

function hasAtLeast({ requests }: Pool, count: number, matches: (request: Request) => boolean): boolean {
  let found = 0;
  for (const request of requests) if (matches(request) && ++found >= count) return true;
  return false;
}

function waitsFor({ requests }: PoolUser, pool: Pool): boolean {
  return requests.some((request) => request.pool === pool && !isConnected(request));
}

function mayWaitFor(user: PoolUser, pool: Pool): boolean {
  return waitsFor(user, pool) ||
    (user.names.includes(pool.resource) && !user.requests.some(({ resource }) => resource === pool.resource));
}
