import { describeError, findServerError } from "../base/errors.js";
import { markHandled } from "../base/time.js";
import type { Answer, BranchAnswer, Snapshot } from "../transport/api.js";
import type { Service } from "../transport/service.js";
import type { GlobalIsolation } from "./isolation.js";

/** The transaction of the snapshots. */
interface State {
  readonly id: string;
  left(): number;
  race<T>(promise: Promise<T>): Promise<T>;
  fail(error: Error): Error;
}

/** The consistent snapshots of one attempt. The coordinator exports them, and each branch imports one when it joins. */
export class Snapshots {
  /** Each used branch must be prepared, and must vote with a mark. */
  readonly needsMarks: boolean;
  #lease: Promise<Answer> | undefined;
  #isReleased = false;
  #imports = 0;
  // During `joinAll`, a branch calls this function when it has its connection, and waits for the other branches.
  #awaitOthers: (() => Promise<void>) | undefined;

  constructor(
    private readonly service: Service,
    private readonly state: State,
    readonly level: GlobalIsolation,
    readonly resources: readonly string[],
    readonly isReadOnly: boolean,
  ) {
    this.needsMarks = level === "serializable" && !isReadOnly;
  }

  /** Takes connections in a fixed order, and then opens the snapshots. No lease therefore lasts while a pool is exhausted. */
  async joinAll(resources: string[], join: (resource: string) => Promise<unknown>): Promise<void> {
    let proceed = (): void => undefined;
    const connected = new Promise<void>((resolve) => (proceed = resolve));
    const joins: Promise<unknown>[] = [];
    for (const resource of [...resources].sort()) {
      const arrived = new Promise<void>((resolve) => {
        this.#awaitOthers = () => {
          resolve();
          return connected;
        };
      });
      joins.push(join(resource));
      await Promise.race([arrived, ...joins]);
    }
    proceed();
    await Promise.all(joins);
  }

  /** Throws a TypeError for a branch that cannot have this level. */
  async checkBranch({ resource, readOnly }: BranchAnswer, findLibraryLevel: () => Promise<string> | string | undefined): Promise<void> {
    const refuse = (why: string) => new TypeError(`globalIsolation "${this.level}" ${why}`);
    if (readOnly && this.needsMarks) throw refuse(`cannot validate reads at the read-only resource ${resource}`);
    if (this.level !== "serializable" && !this.isReadOnly && /^serializable/i.test((await findLibraryLevel()) ?? "")) {
      throw refuse(`would lower the level of the library at ${resource}; pass "serializable"`);
    }
  }

  /** Passes the snapshot of a resource to a function that imports it. The first call opens all snapshots. */
  async importAt(resource: string, run: (snapshot: Snapshot) => Promise<unknown>): Promise<void> {
    if (this.#awaitOthers) await this.state.race(this.#awaitOthers());
    const { snapshots = [] } = await this.state.race((this.#lease ??= this.#openLease()));
    const snapshot = snapshots[this.resources.indexOf(resource)];
    if (!snapshot) throw new Error("the coordinator did not return its snapshot");
    await run(snapshot).catch((cause: unknown) => {
      if (!findServerError(cause)) throw cause;
      const text = `the snapshot has expired, or the connection does not lead to the registered primary: ${describeError(cause)}`;
      // With the server's error as its cause, the error would take that error's code.
      throw Object.assign(new Error(text), { code: "40001" });
    });
    if (++this.#imports === this.resources.length) this.release();
  }

  /** Ends the lease in the background. If that fails, the lease expires. */
  release(): void {
    if (!this.#lease || this.#isReleased) return;
    this.#isReleased = true;
    void markHandled(this.#lease.then(({ lease }) => this.service.releaseSnapshots(lease)));
  }

  async #openLease(): Promise<Answer> {
    const level = this.level === "serializable" && this.isReadOnly ? "SERIALIZABLE_READ_ONLY" : this.level.toUpperCase().replace(" ", "_");
    try {
      return await this.service.openSnapshots(this.state.id, this.resources, `SNAPSHOT_LEVEL_${level}`, this.state.left());
    } catch (error) {
      throw this.state.fail(error as Error);
    }
  }
}
