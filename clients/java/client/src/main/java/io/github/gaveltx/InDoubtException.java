package io.github.gaveltx;

/**
 * The outcome is not known yet: the transaction may have committed, or may still commit. Do not
 * repeat the work. {@link Gavel#await} asks again. After a plain commit there is no id: run
 * {@link #waitSql}, and then check the data.
 */
public final class InDoubtException extends GavelException {
  private static final long serialVersionUID = 1;

  private final String key;
  private final boolean isPlain;

  InDoubtException(String id, String why) {
    this(id, "", false, why);
  }

  private InDoubtException(String id, String key, boolean isPlain, String why) {
    super("the outcome of " + (id.isEmpty() ? "the transaction" : "transaction " + id)
        + " is unknown, and it may have committed: " + why, id, "OUTCOME_UNKNOWN", null, false);
    this.key = key;
    this.isPlain = isPlain;
  }

  static InDoubtException ofRequest(String key, String why) {
    return new InDoubtException("", key, false, why + "; retry the request with the key " + key);
  }

  static InDoubtException ofPlainCommit(String why) {
    return new InDoubtException("", "", true, why + "; it may still wait for a standby and appear "
        + "later, so run waitSql() before you check the data");
  }

  /**
   * Returns a statement to run at the PostgreSQL database of a plain commit, in autocommit mode, or
   * "" after other calls. Once it has succeeded, the data shows the outcome. It waits for all open
   * write transactions, and for synchronous standbys.
   */
  public String waitSql() {
    return isPlain ? BranchSql.AWAIT_WRITERS : "";
  }

  /** Returns the key with which {@link Gavel#execute} can be retried, or "" after other calls. */
  public String key() {
    return key;
  }
}
