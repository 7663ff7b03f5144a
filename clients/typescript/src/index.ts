export {
  AbortedError, CommittedError, GavelError, HeuristicError, InDoubtError, LockHeldError, LockLostError, RefusedError,
  retryable, sqlstate,
} from "./errors.js";
export { Gavel } from "./gavel.js";
export type { TLS } from "./credentials.js";
export type { GlobalIsolation, Isolation, Options, TransactionOptions } from "./gavel.js";
export type { Middleware } from "./http/middleware.js";
export type { Lock, LockOptions } from "./lock.js";
export type { Message } from "./message.js";
export type { PgClient, PgModule, PgPool } from "./pg.js";
export type { Executed, Result, Statement, Value } from "./sql.js";
export { startTestCoordinator } from "./test-coordinator.js";
export type { TestCoordinator } from "./test-coordinator.js";
export type { Testing } from "./testing.js";
export type { Transaction } from "./transaction.js";
