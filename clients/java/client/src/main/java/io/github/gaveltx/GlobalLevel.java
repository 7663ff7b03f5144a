package io.github.gaveltx;

import java.util.Locale;

/**
 * The isolation of a transaction over all of its databases.
 *
 * <p>The levels above READ_COMMITTED start on consistent snapshots of the PostgreSQL databases in
 * {@link Options#over}. They refuse other databases and calls between services. A conflict rolls
 * the transaction back with SQLSTATE 40001. A read-only transaction has no conflicts.
 */
public enum GlobalLevel {
  /** That of the client, which defaults to NONE. */
  DEFAULT,
  /** The databases are not isolated from each other. */
  NONE,
  /** See {@link GlobalIsolation#READ_COMMITTED}. */
  READ_COMMITTED,
  /** The snapshots show each transaction completely or not at all. Write skew is possible. */
  REPEATABLE_READ,
  /** Is like REPEATABLE_READ, but shows all databases at one moment after the begin. */
  STRICT,
  /**
   * The committed transactions of this level have a serial order. All writers of the tables must
   * use the level. Unless the transaction is read-only, each joined database is prepared.
   */
  SERIALIZABLE;

  static GlobalLevel of(GlobalIsolation level) {
    return valueOf(level.name());
  }

  boolean usesSnapshots() {
    return compareTo(READ_COMMITTED) > 0;
  }

  /**
   * Reads a setting, such as "read-committed" or "none".
   *
   * @throws IllegalArgumentException for a level that cannot be given
   */
  public static GlobalLevel parse(String level) {
    return switch (level.strip().toLowerCase(Locale.ROOT).replaceAll("[ _]", "-")) {
      case "none" -> NONE;
      case "read-committed" -> READ_COMMITTED;
      case "repeatable-read" -> REPEATABLE_READ;
      case "strict" -> STRICT;
      case "serializable" -> SERIALIZABLE;
      default -> throw new IllegalArgumentException("global isolation must be one of "
          + "none, read-committed, repeatable-read, strict and serializable (got " + level + ")");
    };
  }
}
