package io.github.gaveltx;

/**
 * A lock has, or may have, a newer holder. The transaction was rolled back. Acquire the lock again
 * before you repeat the work.
 */
public final class LockLostException extends GavelException {
  private static final long serialVersionUID = 1;

  private static final String NEWER_HOLDER = "LOCKL";
  /** Another log uses the name of the lock, as after an adoption. */
  private static final String OTHER_LOG = "LOCKO";
  static final String REASON = "LOCK_LOST";

  LockLostException(String message, String id) {
    this(message, id, NEWER_HOLDER);
  }

  LockLostException(String message, String id, String sqlState) {
    super(message, id, REASON, sqlState, false);
  }

  /** Reports whether a database has refused the token of a lock. */
  static boolean isTokenRefused(String sqlState) {
    return NEWER_HOLDER.equals(sqlState) || OTHER_LOG.equals(sqlState);
  }
}
