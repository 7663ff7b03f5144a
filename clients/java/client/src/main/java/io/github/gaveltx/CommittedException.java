package io.github.gaveltx;

/** The transaction is committed, and a hook after the commit failed. Do not repeat the work. */
public final class CommittedException extends GavelException {
  private static final long serialVersionUID = 1;

  /** Makes the error for an adapter that runs hooks. The cause is the error of the hook. */
  public CommittedException(String transactionId, Throwable cause) {
    super("the transaction is committed, but a hook after the commit failed: " + cause,
        transactionId, "", null, false);
    initCause(cause);
  }
}
