import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.Gavel;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.UUID;

/** The banks of these checks: bank_a is at MariaDB, and bank_b is at MySQL. */
enum Banks {
  MARIADB("bank_a", "JDBC_A"),
  MYSQL("bank_b", "JDBC_B");

  static final Gavel GAVEL = Gavel.connect();
  /** Its transactions take two phases even at one database. */
  static final Gavel COORDINATED = Gavel.configure().plainCommit(false).build();
  /** Its transactions are ordinary ones, because it has no coordinator. */
  static final Gavel OFFLINE = Gavel.configure().address(System.getenv("DEAD_URL")).build();

  final String resource;
  final String url;
  final String host;
  private Connection observer;

  Banks(String resource, String variable) {
    this.resource = resource;
    this.url = System.getenv(variable);
    this.host = url.split("/")[2];
  }

  static HikariDataSource newPool(String url) {
    HikariDataSource pool = new HikariDataSource();
    pool.setJdbcUrl(url);
    pool.setMaximumPoolSize(1);
    return pool;
  }

  /** Returns the first value of the result, or null. */
  static String run(Connection connection, String sql) throws SQLException {
    try (Statement statement = connection.createStatement()) {
      ResultSet rows = statement.execute(sql) ? statement.getResultSet() : null;
      return rows != null && rows.next() ? rows.getString(1) : null;
    }
  }

  static String readSession(Connection connection) throws SQLException {
    return run(connection, "SELECT CONNECTION_ID()");
  }

  static String add(String account, int amount) {
    return "UPDATE acct SET bal = bal + " + amount + " WHERE id = '" + account + "'";
  }

  /** Replaces the start of the URL, such as "mysql://HOST,HOST", and appends settings. */
  String formatUrl(String start, String settings) {
    return "jdbc:" + start.replace("HOST", host) + url.substring(url.indexOf("/bank_")) + settings;
  }

  /** Runs a statement outside the program's sessions. */
  String observe(String sql) throws SQLException {
    if (observer == null) {
      observer = DriverManager.getConnection(url);
    }
    return run(observer, sql);
  }

  String openAccount() throws SQLException {
    String account = UUID.randomUUID().toString();
    observe("INSERT INTO acct VALUES ('" + account + "', 0)");
    return account;
  }

  /** Waits for the transactions that hold the account. */
  int readBalance(String account) throws SQLException {
    String query = "SELECT bal FROM acct WHERE id = '" + account + "' FOR UPDATE";
    return Integer.parseInt(observe(query));
  }

  /** Returns when the session has ended. */
  void killSession(String session) throws SQLException {
    observe("KILL " + session);
    while (observe("SELECT 1 FROM information_schema.processlist WHERE id = " + session) != null) {
      Thread.onSpinWait();
    }
  }
}
