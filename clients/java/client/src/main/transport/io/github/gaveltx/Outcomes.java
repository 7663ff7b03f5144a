package io.github.gaveltx;

import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Set;

/** Turns answers of the coordinator and errors of databases into the exceptions of this package. */
final class Outcomes {
  static final String EXPIRED = "TRANSACTION_EXPIRED";
  static final String HEURISTIC = "HEURISTIC_OUTCOME";

  /** Causes of a rollback after which the work may succeed a moment later. */
  private static final Set<String> TRANSIENT = Set.of("VOTE_UNKNOWN", "PRESUMED_ABORT",
      "COORDINATOR_SHUTDOWN", "PREPARE_TIMEOUT", "OVERLOADED", "CLIENT_LOST");

  private Outcomes() {}

  /** The outermost error of gavel decides. Without one, any SQLSTATE of a conflict does. */
  static boolean isRetryable(Throwable error) {
    boolean conflict = false;
    for (Throwable e : listCauses(error)) {
      if (e instanceof GavelException known) {
        return known.isRetryable();
      }
      conflict |= e instanceof SQLException sql && isConflict(sql.getSQLState());
    }
    return conflict;
  }

  /** Returns an error and its causes, outermost first. Causes can form a cycle. */
  static List<Throwable> listCauses(Throwable error) {
    List<Throwable> causes = new ArrayList<>();
    Set<Throwable> seen = Collections.newSetFromMap(new IdentityHashMap<>());
    for (Throwable e = error; e != null && seen.add(e); e = e.getCause()) {
      causes.add(e);
    }
    return causes;
  }

  /** Knows a conflict with another transaction, a lock that was not free, and a full server. */
  static boolean isConflict(String sqlState) {
    return sqlState != null
        && (sqlState.startsWith("40") || sqlState.equals("55P03") || sqlState.equals("53300"));
  }

  static AbortedException aborted(String id, String why, String reason, String sqlState) {
    return new TransactionAbortedException(rolledBack(id, why), id, reason, sqlState,
        TRANSIENT.contains(reason) || isConflict(sqlState));
  }

  /** Returns the outcome of a transaction that an error at a resource has ended. */
  static GavelException failedAt(String id, String resource, Throwable error) {
    String why = resource + ": " + error.getMessage();
    String sqlState = error instanceof SQLException sql ? sql.getSQLState() : null;
    String reason = error instanceof GavelException known ? known.reason() : "PARTICIPANT_VOTED_NO";
    GavelException outcome = LockLostException.isTokenRefused(sqlState)
        ? new LockLostException(rolledBack(id, why), id, sqlState)
        : new TransactionAbortedException(
            rolledBack(id, why), id, reason, sqlState, isRetryable(error));
    return outcome.causedBy(error);
  }

  /** Returns the outcome of a transaction whose barrier was refused. */
  static GavelException failedAtBarrier(String id, String resource, CallFailure failure) {
    String why = "a statement at " + resource + " was not sent: " + failure.getMessage();
    return new TransactionAbortedException(rolledBack(id, why), id, failure.reason(),
        failure.isLag() ? "40001" : null, failure.isOutcome() || !failure.isFinal())
        .causedBy(failure.getCause());
  }

  private static String rolledBack(String id, String why) {
    return (id.isEmpty() ? "the transaction" : "transaction " + id) + " was rolled back: " + why;
  }

  /** Returns the meaning of a failed call that decides nothing, or whose answer is an outcome. */
  static GavelException of(CallFailure failure) {
    Json about = failure.metadata();
    String id = about.text("transaction_id");
    String message = failure.getMessage();
    GavelException outcome;
    if (failure.reason().equals(HEURISTIC)) {
      outcome = new HeuristicException(message, id);
    } else if (failure.isOutcome()) {
      outcome = new TransactionAbortedException(message, id, failure.reason(),
          about.text("sqlstate"), about.text("retryable").equals("true"));
    } else if (failure.reason().equals("LOCK_HELD")) {
      outcome = new LockHeldException(message);
    } else if (failure.reason().equals(LockLostException.REASON)) {
      outcome = new LockLostException(message, "");
    } else {
      if (about.text("field").equals("timeout")) {
        message += " Lower the transaction's timeout, or raise the coordinator's --max-timeout.";
      }
      // Libraries take 08001 for a server that cannot be reached.
      boolean passing = !failure.isFinal();
      outcome = new RefusedException(message, failure.reason(), passing ? "08001" : null, passing);
    }
    return outcome.causedBy(failure.getCause());
  }
}
