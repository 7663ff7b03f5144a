/** The transaction of a barrier. */
interface State {
  readonly barriers: Barrier[];
  readonly pendingCalls: number;
  readonly foreignWork: number;
  /** Waits at the coordinator. After an error, the transaction has failed. */
  awaitCommits(resource: string, branch: number): Promise<void>;
}

/**
 * Read committed over databases, for one branch: a statement waits for the commits that its transaction has seen at the
 * other databases. The branch runs one statement at a time.
 */
export class Barrier {
  readonly #state: State;
  readonly #resource: string;
  readonly #branch: number;
  #ended = 0;
  // A statement is running, or its cursor is open.
  #isBusy = false;
  // How many statements the other branches had ended before the last wait.
  #passedAt = 0;

  constructor(state: State, resource: string, branch: number) {
    this.#state = state;
    this.#resource = resource;
    this.#branch = branch;
    state.barriers.push(this);
  }

  /** Comes before a statement. After an error that must not be sent, and the transaction has failed. */
  async beginStatement(): Promise<void> {
    const others = this.#state.barriers.filter((other) => other !== this);
    const progress = others.reduce((sum, other) => sum + other.#ended, this.#state.foreignWork);
    if (progress > this.#passedAt || this.#state.pendingCalls > 0 || others.some((other) => other.#isBusy)) {
      await this.#state.awaitCommits(this.#resource, this.#branch);
      this.#passedAt = progress;
    }
    this.#isBusy = true;
  }

  /** It may be repeated. */
  endStatement(): void {
    if (this.#isBusy) this.#ended++;
    this.#isBusy = false;
  }
}
