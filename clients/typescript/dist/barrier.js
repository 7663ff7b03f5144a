"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Barrier = void 0;
/**
 * Read committed over databases, for one branch: a statement waits for the commits that its transaction has seen at the
 * other databases. The branch runs one statement at a time.
 */
class Barrier {
    #state;
    #resource;
    #branch;
    #ended;
    // A statement is running, or its cursor is open.
    #isBusy = false;
    // How many statements the other branches had ended before the last wait.
    #passedAt = 0;
    /** Work before the join counts as a statement, because it may have taken a lock. */
    constructor(state, resource, branch, hasEarlierWork) {
        this.#state = state;
        this.#resource = resource;
        this.#branch = branch;
        this.#ended = Number(hasEarlierWork);
        state.barriers.push(this);
    }
    /** Comes before a statement. After an error that must not be sent, and the transaction has failed. */
    async beginStatement() {
        const others = this.#state.barriers.filter((other) => other !== this);
        const progress = others.reduce((sum, other) => sum + other.#ended, this.#state.foreignWork);
        if (progress > this.#passedAt || this.#state.pendingCalls > 0 || others.some((other) => other.#isBusy)) {
            await this.#state.awaitCommits(this.#resource, this.#branch);
            this.#passedAt = progress;
        }
        this.#isBusy = true;
    }
    /** It may be repeated. */
    endStatement() {
        if (this.#isBusy)
            this.#ended++;
        this.#isBusy = false;
    }
}
exports.Barrier = Barrier;
