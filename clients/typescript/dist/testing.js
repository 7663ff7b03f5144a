"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Fixture = exports.TestMode = void 0;
const node_async_hooks_1 = require("node:async_hooks");
const route_js_1 = require("./adapters/route.js");
const ambient_js_1 = require("./ambient.js");
const branch_sql_js_1 = require("./branch-sql.js");
const context_js_1 = require("./context.js");
const errors_js_1 = require("./errors.js");
const savepoints_js_1 = require("./savepoints.js");
const time_js_1 = require("./time.js");
class TestMode {
    newFixture;
    isOn = false;
    fixture;
    locks = new TestLocks();
    constructor(newFixture) {
        this.newFixture = newFixture;
    }
    localCommits = () => {
        if (process.env.NODE_ENV !== "test")
            throw new TypeError('the test mode does not commit atomically, and needs NODE_ENV="test"');
        this.isOn = true;
    };
    begin = async () => {
        this.localCommits();
        if (this.fixture)
            throw new TypeError("another test has not rolled back; concurrent tests need separate clients and pools");
        this.fixture = this.newFixture();
        await this.fixture.open();
    };
    rollback = async () => {
        const { fixture } = this;
        this.fixture = undefined;
        await fixture?.close();
    };
}
exports.TestMode = TestMode;
// A separate transaction must not wait for the transaction around it, so each level has its own queue.
const innerQueue = new node_async_hooks_1.AsyncLocalStorage();
/** The transaction around one test. The application's transactions are savepoints in it, and run one at a time. */
class Fixture extends ambient_js_1.Ambient {
    #resources = [...(this.registry?.sources.keys() ?? [])];
    #queue = { tail: Promise.resolve() };
    #savepoints = 0;
    async open() {
        route_js_1.fixtures.add(this);
        for (const resource of this.#resources)
            await this.attempt.join(resource);
        // A database that joined later would lack the savepoints.
        this.attempt.joinRefusal = "a test that rolls back can use only the pools that were registered before its begin";
    }
    async close() {
        route_js_1.fixtures.delete(this);
        await this.attempt.discard();
    }
    runInner(work, isolation) {
        const queue = innerQueue.getStore() ?? this.#queue;
        const ambient = new TestTransaction(this.attempt, this.registry, isolation, this.tx);
        const result = queue.tail.then(async () => (0, route_js_1.runBlock)(await this.begin(), async () => {
            const run = async () => await work(this.tx);
            const value = await innerQueue.run({ tail: Promise.resolve() }, () => (0, context_js_1.runWith)({ ambient }, run));
            if (ambient.failure)
                throw ambient.failure;
            return value;
        }));
        queue.tail = result.catch(() => undefined);
        return result;
    }
    refuseUnjoined(resource) {
        return new TypeError(`the test could not roll back a statement at ${resource}; take its connection after gavel.testing.begin`);
    }
    async begin() {
        const savepoint = savepoints_js_1.testSavepointPrefix + String(++this.#savepoints);
        const rollBack = () => this.#runEverywhere(`ROLLBACK TO ${savepoint}`);
        const commit = async () => {
            try {
                // The rollback defers the constraints again, for the rest of the test.
                await this.#runEverywhere(`SAVEPOINT gavel_check; ${branch_sql_js_1.RUN_TRIGGERS}; ROLLBACK TO gavel_check; RELEASE gavel_check`);
            }
            catch (error) {
                await rollBack();
                throw error;
            }
        };
        await this.#runEverywhere(`SAVEPOINT ${savepoint}`);
        return { commit, rollBack };
    }
    async #runEverywhere(text) {
        await Promise.all(this.#resources.map(async (resource) => {
            const branch = this.attempt.joined(resource);
            const earlier = branch.statementError;
            await branch.client().query(text).catch(async (error) => {
                throw await this.attempt.withLibraryClass((0, errors_js_1.abortedBy)("", resource, earlier ?? error));
            });
        }));
    }
}
exports.Fixture = Fixture;
/** A transaction of the application inside a fixture. Its failure leaves the fixture usable. */
class TestTransaction extends ambient_js_1.Ambient {
    failure;
    fail(cause) {
        return (this.failure ??= cause instanceof TypeError ? cause : (0, errors_js_1.abortedBy)("", "", cause));
    }
}
/** Named locks within one client, in place of the coordinator's locks. */
class TestLocks {
    #released = new Map();
    #token = 0n;
    async run(name, work, wait) {
        const deadline = performance.now() + wait;
        for (let released; (released = this.#released.get(name));) {
            const left = deadline - performance.now();
            if (left > 0 && (await (0, time_js_1.endsWithin)(left, released)))
                continue;
            throw new errors_js_1.LockHeldError(`lock ${name} is held`, { reason: "LOCK_HELD" });
        }
        const ended = new AbortController();
        this.#released.set(name, new Promise((resolve) => ended.signal.addEventListener("abort", () => resolve())));
        try {
            return await work({ name, token: ++this.#token, signal: ended.signal });
        }
        finally {
            this.#released.delete(name);
            ended.abort(new errors_js_1.LockLostError(`lock ${name} is no longer held: its function has ended`, { reason: "LOCK_LOST" }));
        }
    }
}
