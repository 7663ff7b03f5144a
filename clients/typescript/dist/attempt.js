"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Attempt = void 0;
const index_js_1 = require("./adapters/index.js");
const branch_js_1 = require("./branch.js");
const branch_sql_js_1 = require("./branch-sql.js");
const context_js_1 = require("./context.js");
const errors_js_1 = require("./errors.js");
const state_js_1 = require("./state.js");
const time_js_1 = require("./time.js");
/**
 * One run of a transaction's function, until the outcome. A run that starts without the coordinator ends with a plain
 * COMMIT, unless a second branch promotes it to a global transaction.
 */
class Attempt {
    state;
    /** Receives the id after a promotion, and the resources that have yet to apply the commit. */
    onChange;
    #service;
    #label;
    #nextBegin;
    #promotion;
    #enlisted = new Map();
    #joined = new Map();
    // Resources that wait for a connection.
    #joining = new Set();
    // The errors of pools that gave no connection.
    #poolErrors = new Map();
    // Resources at which the program prepares the work.
    #manual = new Set();
    #mustReserveSlots = false;
    constructor(service, begun, settings) {
        this.#service = service;
        this.#label = settings.label;
        this.#nextBegin = begun?.nextBegin;
        this.state = new state_js_1.State(service, settings, (error) => {
            // The function may go on for long, and must not keep rows or a pool's connections. A client that it has lent stays
            // guarded until it ends.
            for (const branch of this.#joined.values()) {
                void (branch.lease.isLent ? branch.finish() : branch.release({ kind: "rolled back", error }));
            }
        });
        if (begun)
            this.#recordBranches(begun.answer);
    }
    /** Runs the function, and ends the transaction. */
    async run(work) {
        const { state } = this;
        let result;
        try {
            result = await this.#work(work);
            await this.#prepare();
        }
        catch (error) {
            throw await this.#rollBack(error);
        }
        try {
            if (state.id) {
                const pending = await this.#service.commit(state.id, this.#votes(), this.#nextBegin);
                this.onChange?.({ pending });
            }
            else {
                await [...this.#joined.values()][0]?.commitPlainly();
            }
        }
        catch (error) {
            await this.#end({ kind: error instanceof errors_js_1.AbortedError ? "rolled back" : "unknown", error });
            throw error;
        }
        await this.#end({ kind: "committed" });
        return result;
    }
    /** Returns the library's object for the work at a resource. */
    async join(resource, source) {
        // After a failure the client is guarded first: a program that does not wait for join goes on with it.
        if (this.state.phase !== "open")
            this.#checkOpen();
        let acquired;
        try {
            if (this.#joined.has(resource) || this.#joining.has(resource)) {
                throw new TypeError(`a connection to ${resource} has joined already`);
            }
            acquired = (0, index_js_1.adapt)(source);
        }
        catch (error) {
            // A program that does not wait for join goes on with the connection, outside the transaction.
            throw this.state.failCall(resource, error);
        }
        const branch = acquired instanceof Promise ? await this.#awaitLease(resource, acquired) : this.#add(resource, acquired);
        await branch.begin(() => (this.#isPlain || this.#enlisted.has(resource) ? undefined : this.#enlist(resource)));
        try {
            return await branch.lease.open(branch.handle(), (error) => this.state.failAt(resource, error));
        }
        catch (error) {
            throw this.state.failCall(resource, error);
        }
    }
    /** Returns the branch of a connection that has joined. */
    joined(resource) {
        const branch = this.#joined.get(resource);
        if (!branch)
            throw new TypeError(`no connection to ${resource} has joined; await tx.join first`);
        return branch;
    }
    /** Returns a branch that the program begins and prepares on its own connection. */
    async manualBranch(resource) {
        this.#checkOpen();
        if (this.state.locks.length > 0) {
            throw new TypeError("the token of a lock is checked only on a connection that joins; use tx.join");
        }
        if (this.state.isIsolated) {
            throw new TypeError('globalIsolation must see every statement; use tx.join, or pass globalIsolation: "none"');
        }
        const branch = await this.#enlist(resource);
        this.#manual.add(resource);
        return branch;
    }
    /** Waits until the servers can hold the prepared branches, if the coordinator wants to be asked. */
    async awaitSlots(resources) {
        const writing = resources.filter((resource) => !this.#enlisted.get(resource)?.readOnly);
        if (!this.#mustReserveSlots || writing.length === 0)
            return;
        await this.state.race(this.#service.call("EnlistBranch", { transactionId: this.state.id, resources: writing, preparing: true }));
    }
    get #isPlain() {
        return !this.state.id && !this.#promotion && this.#joined.size <= 1;
    }
    #checkOpen() {
        if (this.state.phase !== "open") {
            const late = new TypeError("the transaction has ended: await all its calls before the end of its function");
            this.state.fail(late);
            throw late;
        }
        this.state.check();
    }
    #add(resource, lease) {
        const branch = new branch_js_1.Branch(resource, lease, this.state);
        this.#joined.set(resource, branch);
        const answer = this.#enlisted.get(resource);
        if (answer)
            branch.assign(answer);
        return branch;
    }
    /** The timeout ends the wait for an exhausted pool. After an error of the pool, another one may join in its place. */
    async #awaitLease(resource, acquired) {
        this.#joining.add(resource);
        try {
            const lease = await this.state.race(acquired);
            this.#checkOpen();
            return this.#add(resource, lease);
        }
        catch (error) {
            void acquired.then((lease) => new branch_js_1.Branch(resource, lease, this.state).release({ kind: "rolled back", error }), () => undefined);
            this.#poolErrors.set(resource, error);
            throw error instanceof TypeError ? this.state.failCall(resource, error) : error;
        }
        finally {
            this.#joining.delete(resource);
        }
    }
    async #work(work) {
        const { state } = this;
        const scopes = [state.scope, ...(0, context_js_1.currentContext)().scopes.filter((scope) => scope.running)];
        try {
            return await (0, context_js_1.runWith)({ scopes, sender: undefined }, async () => {
                const result = await work();
                for (const { lease } of this.#joined.values())
                    if (lease.beforeCommit && !state.failure)
                        await lease.beforeCommit();
                return result;
            });
        }
        finally {
            state.scope.running = false;
            state.phase = "preparing";
        }
    }
    /** Prepares all branches, or throws the failure of the transaction. */
    async #prepare() {
        const { state } = this;
        for (const resource of this.#joining) {
            state.fail(new TypeError(`the function has ended before the join at ${resource}: await tx.join`));
        }
        for (const [resource, error] of this.#poolErrors) {
            if (!this.#joined.has(resource))
                state.failAt(resource, error);
        }
        const branches = [...this.#joined.values()];
        if (this.#promotion)
            await state.race(this.#promotion).catch((error) => state.failAt("", error));
        for (const branch of branches)
            await branch.drain();
        if (this.#mustReserveSlots && !state.failure) {
            await this.awaitSlots([...this.#joined.keys()]).catch((error) => state.failAt("", error));
        }
        // One failure does not cancel the others: the coordinator needs the evidence of each branch that may be prepared.
        const ends = await Promise.allSettled(state.failure ? [] : branches.map((branch) => branch.prepare()));
        ends.forEach((end, i) => end.status === "rejected" && state.failAt(branches[i]?.resource ?? "", end.reason));
        // No coordinator enforces the timeout of a plain commit.
        if (!state.id)
            state.expireIfLate();
        if (state.failure)
            throw state.failure;
        state.seal();
    }
    /** Returns the error for the program. */
    async #rollBack(thrown) {
        const { state } = this;
        const reason = `the function threw ${thrown instanceof Error ? thrown.name : typeof thrown}`;
        const failure = state.fail(new errors_js_1.AbortedError(`${(0, errors_js_1.nameOf)(state.id)} was rolled back: ${reason}`, {
            id: state.id, reason: "ROLLED_BACK_BY_CLIENT", cause: thrown,
        }));
        state.seal();
        await this.#end({ kind: "rolled back", error: thrown });
        // Only this process could ask for the commit, so the outcome does not depend on the answer.
        const why = failure === thrown ? failure.message : reason;
        const heuristic = state.id ? await this.#service.rollBack(state.id, why, this.#rollbackVotes()) : undefined;
        // A library may have wrapped the advice in an error that does not show it.
        const isStrayCommit = (0, errors_js_1.sqlstate)(thrown) === branch_sql_js_1.STATE_STRAY_COMMIT && (0, errors_js_1.sqlstate)(failure) === branch_sql_js_1.STATE_STRAY_COMMIT;
        return heuristic ?? (state.overridesThrown || isStrayCommit ? state.failure : thrown);
    }
    /** Gives all connections back, and then runs the hooks, which may need them. */
    async #end(outcome) {
        const branches = [...this.#joined.values()];
        await Promise.all(branches.map((branch) => branch.release(outcome)));
        const errors = [];
        for (const hook of branches.flatMap(({ lease }) => lease.hooksAfter?.(outcome) ?? [])) {
            try {
                await hook();
            }
            catch (error) {
                if (outcome.kind !== "committed" || errors.push(error) > 1)
                    (0, errors_js_1.warn)("a hook failed after its transaction", error);
            }
        }
        if (errors.length === 0)
            return;
        const { id } = this.state;
        throw new errors_js_1.CommittedError(`${(0, errors_js_1.nameOf)(id)} is committed, but a hook failed afterwards: ${(0, errors_js_1.describe)(errors[0])}`, {
            id, cause: errors[0],
        });
    }
    /** Branches that the program has prepared get no vote: the coordinator looks for them. */
    #votes() {
        return [...this.#enlisted.values()].flatMap(({ resource, branch, readOnly }) => {
            const joined = this.#joined.get(resource);
            if (joined?.evidence)
                return [{ branch, vote: "VOTE_YES", evidence: joined.evidence, working: joined.working }];
            const isIdle = !joined && !this.#manual.has(resource);
            return readOnly || joined?.isReader || isIdle ? [{ branch, vote: "VOTE_READ_ONLY" }] : [];
        });
    }
    /** Returns votes that roll back and keep the evidence, or none if no branch is prepared. */
    #rollbackVotes() {
        const votes = this.#votes();
        const first = votes.find(({ evidence }) => evidence);
        // If no vote is missing, one must be no.
        if (first && votes.length === this.#enlisted.size)
            first.vote = "VOTE_NO";
        return first ? votes : [];
    }
    async #enlist(resource) {
        if (!this.state.id)
            await (this.#promotion ??= this.#promote(resource));
        if (!this.#enlisted.has(resource)) {
            this.#recordBranches(await this.#service.call("EnlistBranch", { transactionId: this.state.id, resources: [resource] }));
        }
        const branch = this.#enlisted.get(resource);
        if (!branch)
            throw new TypeError(`the coordinator did not return a branch at ${resource}`);
        return branch;
    }
    /** Begins a global transaction for the branches so far and one more resource. */
    async #promote(resource) {
        const { state } = this;
        const resources = [...new Set([...this.#joined.keys(), resource])];
        const request = { resources, label: this.#label, timeout: (0, time_js_1.formatDuration)(state.left()) };
        const answer = await this.#service.call("BeginTransaction", request, { hasWork: this.#joined.size > 0 });
        if (state.failure) {
            await this.#service.rollBack(answer.transactionId ?? "", "the transaction failed while it began", []);
            throw state.failure;
        }
        this.#recordBranches(answer);
        this.onChange?.({ id: state.id });
    }
    #recordBranches(answer) {
        this.state.id ||= answer.transactionId ?? "";
        for (const branch of answer.branches ?? []) {
            this.#enlisted.set(branch.resource, branch);
            this.#joined.get(branch.resource)?.assign(branch);
        }
        this.#mustReserveSlots ||= answer.ask ?? false;
    }
}
exports.Attempt = Attempt;
