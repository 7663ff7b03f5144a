import { markHandled } from "./base/time.js";
import type { Attempt } from "./core/attempt.js";
import { encodeMessage } from "./core/message.js";
import type { Message } from "./core/message.js";
import type { DrizzleSource } from "./libraries/drizzle.js";
import type { KnexSource } from "./libraries/knex.js";
import type { KyselySource } from "./libraries/kysely.js";
import type { MysqlPool, MysqlPromisePool } from "./libraries/mysql2.js";
import type { PrismaSource } from "./libraries/prisma.js";
import type { SequelizeSource } from "./libraries/sequelize.js";
import type { TypeOrmSource } from "./libraries/typeorm.js";
import type { PgClient, PgPool } from "./postgres/pg.js";
import * as sql from "./postgres/statements.js";

/** A transaction within the function of `Gavel.transaction`. */
export class Transaction {
  /** It is "" for as long as the transaction does not need the coordinator. */
  readonly id: string;
  /** After the commit: resources that will commit their part when they can, because they were not reachable. */
  pending: string[] = [];
  readonly #attempt: Attempt;

  /** @internal */
  constructor(attempt: Attempt) {
    this.#attempt = attempt;
    this.id = attempt.state.id;
    attempt.onChange = (changes) => Object.assign(this, changes);
  }

  /**
   * Begins the work at a database, and returns the object to do it with. For a pool of pg, that is a client,
   * which goes back to the pool with the end of the transaction. Statements after that end are refused, and a COMMIT or
   * ROLLBACK before it rolls everything back.
   *
   * A second call with the same arguments returns the same object.
   *
   * Throws a TypeError for what cannot join, and an AbortedError if the work cannot begin. Both end the transaction.
   */
  join(resource: string, pool: PgPool): Promise<PgClient>;
  /** Begins the work on a client of pg, and returns the same client. Join the client before its BEGIN. */
  join<C extends PgClient>(resource: string, client: C): Promise<C>;
  /** Returns a transaction of Knex. */
  join<T>(resource: string, knex: KnexSource<T>): Promise<T>;
  /** Returns a controlled transaction of Kysely. */
  join<T>(resource: string, kysely: KyselySource<T>): Promise<T>;
  /** Returns a transaction of Drizzle. */
  join<T>(resource: string, drizzle: DrizzleSource<T>): Promise<T>;
  /** Returns an EntityManager of TypeORM. */
  join<T>(resource: string, dataSource: TypeOrmSource<T>): Promise<T>;
  /** Returns a transaction of Sequelize, for the option `transaction` of each call. */
  join<T>(resource: string, sequelize: SequelizeSource<T>): Promise<T>;
  /** Returns a transaction client of Prisma. */
  join<T>(resource: string, prisma: PrismaSource<T>): Promise<T>;
  /** Returns the object for a registered resource. Pass the registered pool to get that object's type. */
  join(resource: string): Promise<unknown>;
  /** Returns a connection of a pool of mysql2/promise. */
  join<T>(resource: string, promisePool: MysqlPromisePool<T>): Promise<T>;
  /** Returns a connection of a pool of mysql2. */
  join<T>(resource: string, callbackPool: MysqlPool<T>): Promise<T>;
  join(resource: string, source?: unknown): Promise<unknown> {
    return markHandled(this.#attempt.join(resource, source));
  }

  /**
   * Writes a message into the outbox of a resource that has joined or is registered. The relay sends it if the
   * transaction commits. Throws a TypeError for a message that cannot be sent, which ends the transaction.
   */
  publish(resource: string, message: Message): Promise<void> {
    return markHandled((async () => {
      if (this.#attempt.canJoinImplicitly(resource)) await this.#attempt.join(resource);
      let published: Promise<unknown>;
      try {
        published = this.#attempt.joined(resource).publish(encodeMessage(message));
      } catch (error) {
        throw this.#attempt.state.failCall(resource, error);
      }
      await published;
    })());
  }

  /** Returns the name for PREPARE TRANSACTION at a resource. The transaction then commits only if it is used. */
  async name(resource: string): Promise<string> {
    return (await this.#attempt.manualBranch(resource)).preparedName;
  }

  /**
   * Returns the statements to run after BEGIN on a connection that cannot join, such as one of another driver. They set
   * the isolation level and the timeout, and make a COMMIT fail. After an error, run ROLLBACK on that connection.
   */
  async beginStatements(resource: string): Promise<string[]> {
    const branch = await this.#attempt.manualBranch(resource);
    const { state } = this.#attempt;
    return [...sql.setIsolation(state.isolation), ...sql.guardBranch(this.id, branch, state.left(), [])].map(sql.inlineValues);
  }

  /** Returns the statements that prepare the work on such a connection. Run them at the end of the function. */
  async prepareStatements(resource: string): Promise<string[]> {
    const branch = await this.#attempt.manualBranch(resource);
    await this.#attempt.awaitSlots([resource]);
    return sql.prepareManually(branch);
  }
}
