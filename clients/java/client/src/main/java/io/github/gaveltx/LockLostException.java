package io.github.gaveltx;

/**
 * A lock has, or may have, a newer holder. The transaction was rolled back. Acquire the lock again
 * before you repeat the work.
 */
public final class LockLostException extends GavelException {
  private static final long serialVersionUID = 1;

  static final String SQLSTATE = "LOCKL";
  static final String REASON = "LOCK_LOST";

  LockLostException(String message, String id) {
    super(message, id, REASON, SQLSTATE, false);
  }
}
