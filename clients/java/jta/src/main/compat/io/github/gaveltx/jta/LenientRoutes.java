package io.github.gaveltx.jta;

import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.WeakHashMap;
import java.util.regex.Pattern;
import javax.sql.DataSource;

/** While its manager has no strict pools, this class turns some refusals into warnings. */
final class LenientRoutes extends Routes {
  private static final String SLOTS =
      "SELECT slot_name FROM pg_replication_slots WHERE database = current_database()";
  private static final String SUBSCRIBED_SLOTS = "SELECT subslotname FROM pg_subscription "
      + "JOIN pg_database d ON d.oid = subdbid WHERE datname = current_database()";
  private static final String LOCAL_TABLES = "SELECT relname FROM pg_class WHERE oid >= 16384 "
      + "AND relkind IN ('r', 'p') AND NOT relispartition "
      + "AND relnamespace::regnamespace::text <> 'gavel' AND oid NOT IN "
      + "(SELECT coalesce(pg_partition_root(srrelid)::oid, srrelid) FROM pg_subscription_rel)";

  /** The patterns match the tables without a subscription. A shard may copy only a few tables. */
  private record LogicalReplica(Database publisher, List<Pattern> localTables) {}

  private final GavelJta manager;
  private final Map<DataSource, LogicalReplica> replicas =
      Collections.synchronizedMap(new WeakHashMap<>());

  LenientRoutes(GavelJta manager, String resource, DataSource pool) {
    super(resource, pool);
    this.manager = manager;
  }

  @Override
  void reportHiddenTarget(String problem) throws SQLException {
    if (manager.hasStrictPools()) {
      super.reportHiddenTarget(problem);
    }
    warnOnce(problem, null);
  }

  /** Every query may run, because a logical replica looks like any other database. */
  @Override
  boolean acceptsOtherDatabase(Connection joined, Database own, DataSource wanted, String sql)
      throws SQLException {
    if (manager.hasStrictPools()
        || mayWrite(sql) && !readNames(joined, "SHOW transaction_read_only").contains("on")
        && !isReplicated(joined, own, wanted, sql)) {
      replicas.remove(wanted);
      return false;
    }
    warnOnce("routes SQL to another database; gavel assumes a logical replica, and runs the "
        + "SQL on the transaction's first connection. If the data differs, " + CURE, null);
    return true;
  }

  /** Reports whether a write on the joined connection reaches the wanted target. */
  private boolean isReplicated(Connection joined, Database own, DataSource wanted, String sql)
      throws SQLException {
    LogicalReplica replica = replicas.get(wanted);
    if (replica == null || !replica.publisher().equals(own)) {
      replica = findReplica(joined, own, wanted);
      replicas.put(wanted, replica);
    }
    return replica != null
        && replica.localTables().stream().noneMatch(table -> table.matcher(sql).find());
  }

  /** Returns null unless the target subscribes to the database of the joined connection. */
  private static LogicalReplica findReplica(Connection joined, Database own, DataSource target)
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
