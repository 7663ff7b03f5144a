package io.github.gaveltx;

import java.sql.SQLException;
import java.util.Objects;

/**
 * All that the coordinator learns about a database's error. The error's message is left out,
 * because it can contain the application's data.
 *
 * @param sqlState is "" if the driver has none
 */
record DatabaseFailure(String resource, String sqlState) {
  static DatabaseFailure of(String resource, SQLException error) {
    String state = Objects.toString(error.getSQLState(), "");
    return new DatabaseFailure(resource, state.matches("[0-9A-Z]{5}") ? state : "");
  }

  /** Returns the reason for RollbackTransaction. */
  String describe() {
    return resource
        + (sqlState.isEmpty() ? " failed without a SQLSTATE" : " failed with SQLSTATE " + sqlState);
  }
}
