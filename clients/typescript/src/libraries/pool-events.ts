// Programs set a tenant in a pool's listeners. Inside a transaction the pool lends only one real connection, so each loan
// repeats the events.
import type { Loan } from "../core/borrowers.js";
import type { Route } from "../core/context.js";

/** The listeners that a pool calls for each connection that it lends. */
export interface PoolEvents {
  hasListeners(): boolean;
  emitAcquire(connection: object): void;
  emitRelease(connection: object): void;
}

/** The events of one loan. */
export class LoanEvents {
  #phase: "new" | "acquiring" | "held" | "released" = "new";

  constructor(private readonly route: Route, private readonly loan: Loan, private readonly pool: PoolEvents | undefined) {}

  acquire<T extends object>(connection: T): T {
    if (!this.pool?.hasListeners()) return connection;
    this.#phase = "acquiring";
    this.pool.emitAcquire(connection);
    this.#phase = "held";
    return connection;
  }

  /** It may be repeated. */
  release(connection: object): void {
    try {
      if (this.#phase !== "held") return;
      this.#phase = "released";
      this.pool?.emitRelease(connection);
    } finally {
      this.loan.end();
    }
  }

  /**
   * Reports whether a listener's statement must be left out. A reset of the session would damage the transaction, and the
   * transaction may take no more statements. The listener runs again when the real connection returns to the pool.
   */
  skips(resetsSession: () => boolean): boolean {
    if (this.#phase !== "acquiring" && this.#phase !== "released") return false;
    const isReset = resetsSession();
    if (this.#phase === "released" && isReset) this.loan.helper.isReset = true;
    return isReset || (this.#phase === "released" && !this.route.isOpen());
  }
}
