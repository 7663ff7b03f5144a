package io.github.gaveltx;

/**
 * The outcome is not known yet: the transaction may have committed, or may still commit. Do not
 * repeat the work. {@link Gavel#await} asks again. After a plain commit there is no id, and only
 * the data shows the outcome.
 */
public final class InDoubtException extends GavelException {
  private static final long serialVersionUID = 1;

  private final String key;

  InDoubtException(String id, String why) {
    this(id, "", why);
  }

  private InDoubtException(String id, String key, String why) {
    super("the outcome of " + (id.isEmpty() ? "the transaction" : "transaction " + id)
        + " is unknown, and it may have committed: " + why, id, "OUTCOME_UNKNOWN", null, false);
    this.key = key;
  }

  static InDoubtException ofRequest(String key, String why) {
    return new InDoubtException("", key, why + "; retry the request with the key " + key);
  }

  /** Returns the key with which {@link Gavel#execute} can be retried, or "" after other calls. */
  public String key() {
    return key;
  }
}
