package io.github.gaveltx.jta;

import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Objects;

/**
 * The database that a connection reaches.
 *
 * @param system is the same at a primary and its standbys. Without an identity, it is the URL.
 * @param primary distinguishes cloned servers and schemas. It is null at a possible standby.
 */
record Database(String system, String catalog, String primary) {
  private static final String POSTGRES = "SELECT system_identifier, CASE WHEN NOT "
      + "pg_is_in_recovery() THEN concat(extract(epoch FROM pg_postmaster_start_time()), "
      + "current_schema()) END FROM pg_control_system()";
  private static final String POSTGRES_HAS_IDENTITY =
      "SELECT 1 WHERE has_function_privilege('pg_control_system()', 'EXECUTE')";
  private static final String MYSQL = "SELECT `system`, NULL FROM gavel.identity";
  /** A server for test mode needs no tables of gavel. */
  private static final String MYSQL_HAS_IDENTITY = "SELECT 1 FROM information_schema.tables "
      + "WHERE table_schema = 'gavel' AND table_name = 'identity'";

  static Database read(Connection connection) throws SQLException {
    String catalog = connection.getCatalog();
    try (Statement statement = connection.createStatement()) {
      ResultSet row = switch (connection.getMetaData().getDatabaseProductName()) {
        case "PostgreSQL" -> statement.executeQuery(POSTGRES_HAS_IDENTITY).next()
            ? statement.executeQuery(POSTGRES)
            : null;
        case "MySQL", "MariaDB" -> statement.executeQuery(MYSQL_HAS_IDENTITY).next()
            ? statement.executeQuery(MYSQL)
            : null;
        default -> null;
      };
      return row != null && row.next()
          ? new Database(row.getString(1), catalog, row.getString(2))
          : new Database(connection.getMetaData().getURL(), catalog, connection.getSchema());
    }
  }

  boolean hasDataOf(Database other) {
    return Objects.equals(system, other.system) && Objects.equals(catalog, other.catalog)
        && (primary == null || other.primary == null || primary.equals(other.primary));
  }
}
