/** Makes a stray COMMIT fail: COMMIT runs a cursor WITH HOLD. */
export declare const DECLARE_GUARD: string;
/** Takes marker, time limit and the two keys of the tag. Returns the isolation level. */
export declare const OPEN: string;
/** Is OPEN for a transaction without an id. Takes marker and time limit. */
export declare const OPEN_UNTAGGED: string;
/** Tags a branch that was opened without an id. Takes the two keys. */
export declare const TAG = "SELECT pg_catalog.pg_advisory_xact_lock_shared($1, $2)";
/** Returns a row above READ COMMITTED. */
export declare const KEEPS_SNAPSHOT: string;
/** Returns the marker of the open transaction. */
export declare const READ_MARKER = "SELECT pg_catalog.current_setting('gavel.branch', true)";
/** Returns an empty string if the transaction has not written. */
export declare const READ_XID = "SELECT coalesce(pg_catalog.pg_current_xact_id_if_assigned()::text, '')";
/** Writes a message. Takes topic, key, payload (bytea) and headers. */
export declare const PUBLISH: string;
/** Returns "true" if SQL in this database can write elsewhere. */
export declare const CALLS_OUT: string;
/** Takes the marker. Returns a row if the branch is a reader, and makes it read-only. */
export declare const SEAL_READER: string;
/** Runs deferred triggers, as the application's role. */
export declare const RUN_TRIGGERS = "SET CONSTRAINTS ALL IMMEDIATE";
/** Takes the role that must own the prepared branch. */
export declare const SET_OWNER = "SELECT pg_catalog.set_config('role', $1, true)";
/** Takes marker, registered identity and finisher. Returns xid, identity and timeline. */
export declare const CHECK: string;
/** Allows PREPARE or COMMIT. */
export declare const CLOSE_GUARD = "CLOSE gavel_guard";
/** Takes the prepared name. */
export declare const PREPARE = "PREPARE TRANSACTION $1";
/** Returns the WAL position. */
export declare const POSITION: string;
/** The body of a DO that is CHECK and CLOSE_GUARD for a list that the program runs. */
export declare const CHECK_BLOCK: string;
/** The body of a DO that checks only the marker. */
export declare const CHECK_MARKER_BLOCK: string;
/** Sets the marker without a snapshot. */
export declare const SET_MARKER = "SET LOCAL gavel.branch = $1";
/** Returns the marker without a snapshot. */
export declare const SHOW_MARKER = "SHOW gavel.branch";
/** Sets the idle timeout without a snapshot. */
export declare const SET_IDLE_LIMIT = "SET LOCAL idle_in_transaction_session_timeout = $1";
/** Sets the application name without a snapshot. */
export declare const SET_APPLICATION = "SET LOCAL application_name = $1";
/** Sets the application name to $2 if it is still $1. */
export declare const RESTORE_APPLICATION: string;
/** Takes the marker. Returns a row if the branch has no guard. */
export declare const FIND_LOST_GUARD: string;
/** Returns how many table locks the program has, and how many of them block writers. */
export declare const COUNT_LOCKS: string;
/** The body of a DO that refuses a SERIALIZABLE branch with an XID but no query yet. */
export declare const AFTER_LEADS_BLOCK: string;
/** Is AFTER_LEADS_BLOCK after queries. It ignores the locks of the branch's own DDL. */
export declare const AFTER_QUERIES_BLOCK: string;
/** Returns "true" on a standby. */
export declare const IS_STANDBY = "SELECT pg_catalog.pg_is_in_recovery()::text";
/** The first statement of the transaction that raises tokens. */
export declare const RAISE_MODES = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED READ WRITE";
/** Takes the lock timeout and the log that granted the locks. */
export declare const RAISE_SETTINGS: string;
/** Takes the name and token of a lock. */
export declare const RAISE_FENCE = "SELECT gavel.raise_fence($1, $2)";
/** Makes strict reads ignore the transaction. */
export declare const HOUSEKEEPING: string;
/** Takes the name and token of a lock. */
export declare const CHECK_FENCE = "SELECT gavel.check_fence($1, $2)";
/** The routine of the warning that a commit has stopped waiting for its standby. */
export declare const STANDBY_WAIT_ROUTINE = "SyncRepWaitForLSN";
/** Waits until the synchronous standbys have all visible commits. */
export declare const AWAIT_STANDBY: string;
/** Waits until the data shows the outcome of a plain commit. */
export declare const AWAIT_WRITERS: string;
/** The guard has failed a COMMIT. */
export declare const STATE_STRAY_COMMIT = "42704";
/** From CHECK or CLOSE_GUARD: the open transaction is not the branch. */
export declare const STATE_ENDED = "34000";
/** Is STATE_ENDED for a DO. */
export declare const STATE_ENDED_IN_BLOCK = "GV001";
/** From CHECK: this is not the registered database. */
export declare const STATE_WRONG_DATABASE = "3D000";
/** From CHECK: the coordinator could not finish the branch. */
export declare const STATE_NO_FINISHER = "3F000";
