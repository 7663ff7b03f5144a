package io.github.gaveltx;

/**
 * The outcome is not known yet: the transaction may have committed, or may still commit. Do not
 * repeat the work. {@link Gavel#await} asks again.
 */
public final class InDoubtException extends GavelException {
  private static final long serialVersionUID = 1;

  InDoubtException(String id, String why) {
    super("the outcome of transaction " + id + " is unknown, and it may have committed: " + why,
        id, "OUTCOME_UNKNOWN", null, false);
  }
}
