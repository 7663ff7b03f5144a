package io.github.gaveltx;

/** A call was refused, or no coordinator could be reached. The call has changed nothing. */
public final class RefusedException extends GavelException {
  private static final long serialVersionUID = 1;

  RefusedException(String message) {
    this(message, "", null, false);
  }

  RefusedException(String message, String reason, String sqlState, boolean retryable) {
    super(message, "", reason, sqlState, retryable);
  }
}
