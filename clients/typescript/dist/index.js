export { AbortedError, CommittedError, GavelError, HeuristicError, InDoubtError, LockHeldError, LockLostError, RefusedError, retryable, sqlstate, } from "./errors.js";
export { Gavel } from "./gavel.js";
