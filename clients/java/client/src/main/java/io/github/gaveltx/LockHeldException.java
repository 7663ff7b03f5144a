package io.github.gaveltx;

/** Another holder kept the lock for the whole wait. */
public final class LockHeldException extends GavelException {
  private static final long serialVersionUID = 1;

  LockHeldException(String message) {
    super(message, "", "LOCK_HELD", null, false);
  }
}
