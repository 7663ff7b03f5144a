package io.github.gaveltx;

import java.util.Locale;

/** The isolation of a transaction over all of its databases. {@link GlobalLevel} has more. */
public enum GlobalIsolation {
  /** That of the client, which defaults to NONE. */
  DEFAULT,
  /** The databases are not isolated from each other. */
  NONE,
  /**
   * A lock at one database guards data at the others: after a statement has seen a transaction's
   * changes, or has got its lock, later statements see all of that transaction. A database that
   * does not catch up ends the transaction with SQLSTATE 40001.
   */
  READ_COMMITTED;

  /**
   * Reads a setting, such as "read-committed" or "none".
   *
   * @throws IllegalArgumentException for a level that cannot be given
   */
  public static GlobalIsolation parse(String level) {
    return switch (level.strip().toLowerCase(Locale.ROOT).replaceAll("[ _]", "-")) {
      case "none" -> NONE;
      case "read-committed" -> READ_COMMITTED;
      default -> throw new IllegalArgumentException("global isolation must be one of "
          + "read-committed and none (got " + level + "); repeatable read and serializable "
          + "across databases need GlobalLevel");
    };
  }
}
