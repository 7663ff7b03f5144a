export {
  AbortedError, CommittedError, GavelError, HeuristicError, InDoubtError, LockHeldError, LockLostError, RefusedError,
  retryable, sqlstate,
} from "./base/errors.js";
export { connect, Gavel } from "./gavel.js";
export type { TLS } from "./transport/credentials.js";
export type { GlobalIsolation, Isolation } from "./core/isolation.js";
export type { Options, TransactionOptions } from "./gavel.js";
export type { Middleware } from "./libraries/http/middleware.js";
export type { Lock, LockOptions } from "./core/lock.js";
export type { Message } from "./core/message.js";
export type { PgClient, PgModule, PgPool } from "./postgres/pg.js";
export type { Executed, Result, Statement, Value } from "./transport/execute.js";
export { startTestCoordinator } from "./test-coordinator.js";
export type { TestCoordinator } from "./test-coordinator.js";
export type { Testing } from "./testing.js";
export type { Transaction } from "./transaction.js";
