package io.github.gaveltx;

import java.sql.SQLException;

/**
 * An error of gavel. Its class tells what has happened to the data: nothing remains, except after
 * {@link InDoubtException}, {@link HeuristicException} and {@link CommittedException}.
 */
public abstract class GavelException extends SQLException {
  private static final long serialVersionUID = 1;

  private final String transactionId;
  private final String reason;
  private final boolean retryable;

  GavelException(String message, String id, String reason, String sqlState, boolean retryable) {
    super(message, sqlState == null || sqlState.isEmpty() ? null : sqlState);
    this.transactionId = id;
    this.reason = reason;
    this.retryable = retryable;
  }

  /** Returns the id of the transaction, or "" if it has none. */
  public String transactionId() {
    return transactionId;
  }

  /** Returns the coordinator's word for the cause, such as PARTICIPANT_VOTED_NO, or "". */
  public String reason() {
    return reason;
  }

  /** Reports whether the same work may succeed in a new transaction. */
  public boolean isRetryable() {
    return retryable;
  }

  /** Sets the cause, which may be null, and returns this exception. */
  GavelException causedBy(Throwable cause) {
    initCause(Disconnects.disguise(this, cause));
    return this;
  }
}
