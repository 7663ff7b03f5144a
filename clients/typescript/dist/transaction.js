import { encodeMessage, insertMessage } from "./message.js";
import * as sql from "./statements.js";
import { handled } from "./time.js";
/** A transaction within the function of `Gavel.transaction`. */
export class Transaction {
    id;
    /** After the commit: resources that will commit their part when they can, because they were not reachable. */
    pending = [];
    #attempt;
    /** @internal */
    constructor(attempt) {
        this.#attempt = attempt;
        this.id = attempt.state.id;
    }
    join(resource, source) {
        return handled(this.#attempt.join(resource, source));
    }
    /**
     * Writes a message into the outbox of a resource that has joined. The relay sends it if the transaction commits.
     * Throws a TypeError for a message that cannot be sent, which ends the transaction.
     */
    publish(resource, message) {
        return handled((async () => {
            let client, values;
            try {
                [client, values] = [this.#attempt.joined(resource).client(), encodeMessage(message)];
            }
            catch (error) {
                throw this.#attempt.state.failCall(resource, error);
            }
            await client.query(insertMessage, values);
        })());
    }
    /** Returns the name for PREPARE TRANSACTION at a resource. The transaction then commits only if it is used. */
    async name(resource) {
        return (await this.#attempt.hand(resource)).preparedName;
    }
    /**
     * Returns the statements to run after BEGIN on a connection that cannot join, such as one of another driver. They set
     * the isolation level and the timeout, and make a COMMIT fail. After an error, run ROLLBACK on that connection.
     */
    async beginStatements(resource) {
        const branch = await this.#attempt.hand(resource);
        const { state } = this.#attempt;
        return [...sql.setIsolation(state.isolation), ...sql.guardBranch(this.id, branch, state.left(), [])];
    }
    /** Returns the statements that prepare the work on such a connection. Run them at the end of the function. */
    async prepareStatements(resource) {
        const branch = await this.#attempt.hand(resource);
        await this.#attempt.awaitSlots([resource]);
        return sql.prepareBranch(branch, false);
    }
    /** Like `beginStatements`, as one text that takes no snapshot. It sets no timeout, and does not stop a COMMIT. */
    async beginSql(resource) {
        if (this.#attempt.state.isolation)
            throw new TypeError("beginSql cannot set the isolation level; use beginStatements");
        return sql.nameBranch(await this.#attempt.hand(resource));
    }
    /** Like `prepareStatements`, as one text. Run it in one message and without parameters. */
    async prepareSql(resource) {
        return (await this.prepareStatements(resource)).join("; ");
    }
}
