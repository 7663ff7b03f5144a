package io.github.gaveltx;

/**
 * The class of every AbortedException. Spring takes an exception with the simple name of the base
 * class for a disconnect of its HTTP client, and answers with status 200.
 */
final class TransactionAbortedException extends AbortedException {
  private static final long serialVersionUID = 1;

  TransactionAbortedException(
      String message, String id, String reason, String sqlState, boolean retryable) {
    super(message, id, reason, sqlState, retryable);
  }
}
