package io.github.gaveltx;

/**
 * The transaction was rolled back, and none of its changes remain. The SQLSTATE is 57014 after a
 * timeout, 40P01 after a deadlock, and otherwise that of the database which refused.
 */
public class AbortedException extends GavelException {
  private static final long serialVersionUID = 1;

  AbortedException(String message, String id, String reason, String sqlState, boolean retryable) {
    super(message, id, reason, sqlState, retryable);
  }

  /** Reports whether the transaction was not decided before its timeout. */
  public boolean isTimeout() {
    return reason().equals(Outcomes.EXPIRED);
  }
}
