"use strict";
var __createBinding = (this && this.__createBinding) || (Object.create ? (function(o, m, k, k2) {
    if (k2 === undefined) k2 = k;
    var desc = Object.getOwnPropertyDescriptor(m, k);
    if (!desc || ("get" in desc ? !m.__esModule : desc.writable || desc.configurable)) {
      desc = { enumerable: true, get: function() { return m[k]; } };
    }
    Object.defineProperty(o, k2, desc);
}) : (function(o, m, k, k2) {
    if (k2 === undefined) k2 = k;
    o[k2] = m[k];
}));
var __setModuleDefault = (this && this.__setModuleDefault) || (Object.create ? (function(o, v) {
    Object.defineProperty(o, "default", { enumerable: true, value: v });
}) : function(o, v) {
    o["default"] = v;
});
var __importStar = (this && this.__importStar) || (function () {
    var ownKeys = function(o) {
        ownKeys = Object.getOwnPropertyNames || function (o) {
            var ar = [];
            for (var k in o) if (Object.prototype.hasOwnProperty.call(o, k)) ar[ar.length] = k;
            return ar;
        };
        return ownKeys(o);
    };
    return function (mod) {
        if (mod && mod.__esModule) return mod;
        var result = {};
        if (mod != null) for (var k = ownKeys(mod), i = 0; i < k.length; i++) if (k[i] !== "default") __createBinding(result, mod, k[i]);
        __setModuleDefault(result, mod);
        return result;
    };
})();
Object.defineProperty(exports, "__esModule", { value: true });
exports.Transaction = void 0;
const branch_sql_js_1 = require("./branch-sql.js");
const message_js_1 = require("./message.js");
const sql = __importStar(require("./statements.js"));
const time_js_1 = require("./time.js");
/** A transaction within the function of `Gavel.transaction`. */
class Transaction {
    /** With `plainCommit`, it is "" for as long as the transaction does not need the coordinator. */
    id;
    /** After the commit: resources that will commit their part when they can, because they were not reachable. */
    pending = [];
    #attempt;
    /** @internal */
    constructor(attempt) {
        this.#attempt = attempt;
        this.id = attempt.state.id;
        attempt.onChange = (changes) => Object.assign(this, changes);
    }
    join(resource, source) {
        return (0, time_js_1.handled)(this.#attempt.join(resource, source));
    }
    /**
     * Writes a message into the outbox of a resource that has joined or is registered. The relay sends it if the
     * transaction commits. Throws a TypeError for a message that cannot be sent, which ends the transaction.
     */
    publish(resource, message) {
        return (0, time_js_1.handled)((async () => {
            if (this.#attempt.canJoinImplicitly(resource))
                await this.#attempt.join(resource);
            let client, values;
            try {
                [client, values] = [this.#attempt.joined(resource).client(), (0, message_js_1.encodeMessage)(message)];
            }
            catch (error) {
                throw this.#attempt.state.failCall(resource, error);
            }
            await client.query(branch_sql_js_1.PUBLISH, values);
        })());
    }
    /** Returns the name for PREPARE TRANSACTION at a resource. The transaction then commits only if it is used. */
    async name(resource) {
        return (await this.#attempt.manualBranch(resource)).preparedName;
    }
    /**
     * Returns the statements to run after BEGIN on a connection that cannot join, such as one of another driver. They set
     * the isolation level and the timeout, and make a COMMIT fail. After an error, run ROLLBACK on that connection.
     */
    async beginStatements(resource) {
        const branch = await this.#attempt.manualBranch(resource);
        const { state } = this.#attempt;
        return [...sql.setIsolation(state.isolation), ...sql.guardBranch(this.id, branch, state.left(), [])].map(sql.inline);
    }
    /** Returns the statements that prepare the work on such a connection. Run them at the end of the function. */
    async prepareStatements(resource) {
        const branch = await this.#attempt.manualBranch(resource);
        await this.#attempt.awaitSlots([resource]);
        return sql.prepareManually(branch);
    }
    /** Like `beginStatements`, as one text that takes no snapshot. It sets no timeout, and does not stop a COMMIT. */
    async beginSql(resource) {
        if (this.#attempt.state.isolation)
            throw new TypeError("beginSql cannot set the isolation level; use beginStatements");
        return sql.nameBranch(await this.#attempt.manualBranch(resource));
    }
    /** Like `prepareStatements`, as one text. Run it in one message and without parameters. */
    async prepareSql(resource) {
        return (await this.prepareStatements(resource)).join("; ");
    }
}
exports.Transaction = Transaction;
