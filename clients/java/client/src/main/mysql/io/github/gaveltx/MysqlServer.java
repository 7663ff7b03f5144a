package io.github.gaveltx;

import java.sql.SQLException;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The server, database and session behind a connection to MySQL or MariaDB, at one moment.
 *
 * @param database is the checksum of the current database's name
 * @param detaches means that XA PREPARE detaches the branch from its session
 * @param waitTimeout is the number of seconds after which the server closes the idle session
 * @param fingerprint changes with the session, the database, and the settings that are checked
 */
record MysqlServer(String version, long serverId, String database, String session,
    boolean isReadOnly, boolean isDurable, boolean hasBinlog, boolean logsStatements,
    boolean detaches, long waitTimeout, long fingerprint) {
  /** Servers and proxies may add the prefix for clients that know only MySQL. */
  private static final Pattern VERSION =
      Pattern.compile("(?:5\\.5\\.5-)?(\\d{1,9})\\.(\\d{1,9})\\.(\\d{1,9})");

  /** Parses a row of {@link MysqlSql#READ_SERVER}. */
  static MysqlServer parse(List<String> row) {
    return new MysqlServer(row.get(0), Long.parseLong(row.get(8)), row.get(14), row.get(9),
        isOn(row.get(2)), row.get(3).equals("1"), isOn(row.get(4)),
        isOn(row.get(6)) || isOn(row.get(7)), isOn(row.get(10)), Long.parseLong(row.get(11)),
        Long.parseLong(row.get(13)));
  }

  /** In MariaDB 12, read_only is a word. */
  private static boolean isOn(String value) {
    return !value.equals("0") && !value.equalsIgnoreCase("OFF");
  }

  boolean isMariaDb() {
    return version.contains("MariaDB");
  }

  /** Combines the number in gavel.identity with the server_id, as the coordinator does. */
  Map<String, String> identity(long system) {
    return Map.of("system", Long.toUnsignedString(system ^ serverId * 0x9E37_79B9_7F4A_7C15L),
        "database", database);
  }

  /** Throws if a prepared branch could be lost, or could not be finished. */
  void checkCanPrepare() throws SQLException {
    if (isReadOnly) {
      throw new SQLException("the server is read-only: point the address at the primary", "25006");
    }
    if (!isDurable) {
      throw new SQLException("a crash could lose a prepared branch: "
          + "SET GLOBAL innodb_flush_log_at_trx_commit = 1", "55000");
    }
    if (isTooOld(version)) {
      throw new SQLException("server version " + version + " may lose prepared branches: "
          + "upgrade to MySQL 8.0.30, MariaDB 10.5.2 or later", "55000");
    }
    if (logsStatements) {
      throw new SQLException("binlog_format is STATEMENT, which does not support prepared "
          + "branches: set it to ROW for the server and the session", "55000");
    }
  }

  /** Reports whether prepared branches may not survive their session or a crash. */
  static boolean isTooOld(String version) {
    boolean isMariaDb = version.contains("MariaDB");
    Matcher numbers = VERSION.matcher(version);
    if (!numbers.lookingAt()) {
      return !isMariaDb;
    }
    int[] found = new int[3];
    Arrays.setAll(found, i -> Integer.parseInt(numbers.group(i + 1)));
    return Arrays.compare(found, isMariaDb ? new int[] {10, 5, 2} : new int[] {8, 0, 30}) < 0;
  }

  void checkUnchanged(MysqlServer current) throws SQLException {
    if (!session.equals(current.session)) {
      throw new SQLException("the session behind the connection has changed: connect without a "
          + "pooler, and without the driver's automatic reconnect", "55000");
    }
    if (!database.equals(current.database)) {
      throw new SQLException("the current database has changed within the transaction: name the "
          + "database in the URL, and remove USE and setCatalog", "3D000");
    }
  }
}
