package io.github.gaveltx.jta;

import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.regex.Pattern;
import javax.sql.DataSource;

/**
 * A PostgreSQL database that subscribes to another database.
 *
 * @param localTables match the tables without a subscription. A shard may copy only a few tables.
 */
record LogicalReplica(Database publisher, List<Pattern> localTables) {
  private static final String SLOTS =
      "SELECT slot_name FROM pg_replication_slots WHERE database = current_database()";
  private static final String SUBSCRIBED_SLOTS = "SELECT subslotname FROM pg_subscription "
      + "JOIN pg_database d ON d.oid = subdbid WHERE datname = current_database()";
  private static final String LOCAL_TABLES = "SELECT relname FROM pg_class WHERE oid >= 16384 "
      + "AND relkind IN ('r', 'p') AND NOT relispartition "
      + "AND relnamespace::regnamespace::text <> 'gavel' AND oid NOT IN "
      + "(SELECT coalesce(pg_partition_root(srrelid)::oid, srrelid) FROM pg_subscription_rel)";

  /** Returns null unless the target subscribes to the database of the joined connection. */
  static LogicalReplica find(Connection joined, Database own, DataSource target)
      throws SQLException {
    List<String> slots = readNames(joined, SLOTS);
    if (slots.isEmpty()) {
      return null;
    }
    try (Connection connection = target.getConnection()) {
      if (Collections.disjoint(slots, readNames(connection, SUBSCRIBED_SLOTS))) {
        return null;
      }
      return new LogicalReplica(own, readNames(connection, LOCAL_TABLES).stream()
          .map(name -> Pattern.compile("(?iU)\\b" + Pattern.quote(name) + "\\b")).toList());
    }
  }

  /** Reports whether a text names no local table. */
  boolean canReceive(String sql) {
    return localTables.stream().noneMatch(table -> table.matcher(sql).find());
  }

  private static List<String> readNames(Connection connection, String sql) throws SQLException {
    List<String> names = new ArrayList<>();
    if (connection.getMetaData().getDatabaseProductName().equals("PostgreSQL")) {
      try (Statement statement = connection.createStatement()) {
        for (ResultSet rows = statement.executeQuery(sql); rows.next(); ) {
          names.add(rows.getString(1));
        }
      }
    }
    return names;
  }
}
