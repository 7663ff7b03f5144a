package io.github.gaveltx;

/**
 * The transaction is committed, so do not repeat the work. Either a hook after the commit failed,
 * or {@link Gavel#begin} found that the idempotency key has already committed.
 */
public final class CommittedException extends GavelException {
  private static final long serialVersionUID = 1;

  /** Makes the error for an adapter that runs hooks. The cause is the error of the hook. */
  public CommittedException(String transactionId, Throwable cause) {
    super("the transaction is committed, but a hook after the commit failed: " + cause,
        transactionId, "", null, false);
    causedBy(cause);
  }

  CommittedException(String transactionId) {
    super("a transaction with this idempotency key has already committed: skip the work",
        transactionId, "", null, false);
  }
}
