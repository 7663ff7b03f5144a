import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/** A program must get the same session, and see the same state in it, as on the plain driver. */
final class StateChecks {
  private static final String COUNT = "SELECT SQL_CALC_FOUND_ROWS 1 UNION SELECT 2 LIMIT 1";
  private static final String INSERT = "INSERT INTO counted VALUES (NULL), (NULL), (NULL)";
  private static final List<String> PROGRAM = List.of(COUNT, "SELECT FOUND_ROWS()", INSERT,
      "SELECT ROW_COUNT()", "SELECT CAST('x' AS SIGNED)", "SHOW WARNINGS", INSERT,
      "CALL echo(ROW_COUNT())", COUNT, "CALL echo(FOUND_ROWS())", "DO LAST_INSERT_ID(7)",
      "CALL echo(LAST_INSERT_ID())");

  @Test
  void statementsSeeThePreviousResult() throws SQLException {
    for (Banks bank : Banks.values()) {
      bank.observe("CREATE TABLE IF NOT EXISTS counted (id SERIAL PRIMARY KEY)");
      bank.observe("CREATE PROCEDURE IF NOT EXISTS echo(n INT) SELECT n");
      try (Connection connection = DriverManager.getConnection(bank.url)) {
        connection.setAutoCommit(false);
        List<String> want = runProgram(connection);
        connection.commit();
        for (Gavel gavel : List.of(Banks.COORDINATED, Banks.GAVEL)) {
          assertEquals(want, gavel.transaction(Options.over(bank.resource),
              tx -> runProgram(tx.join(bank.resource, connection))), bank.url);
          assertEquals("7", Banks.run(connection, "SELECT LAST_INSERT_ID()"));
        }
      }
    }
  }

  private static List<String> runProgram(Connection connection) throws SQLException {
    List<String> results = new ArrayList<>();
    for (String sql : PROGRAM) {
      results.add(Banks.run(connection, sql));
    }
    return results;
  }

  private static String findSession(Banks bank, DataSource pool, boolean isReadOnly)
      throws SQLException {
    return Banks.GAVEL.transaction(Options.over(bank.resource).withReadOnly(isReadOnly),
        tx -> Banks.readSession(tx.join(bank.resource, pool)));
  }

  @Test
  void readOnlyPoolServesReadOnlyTransactions() throws SQLException {
    for (Banks bank : Banks.values()) {
      try (HikariDataSource primary = Banks.newPool(bank.url);
          HikariDataSource replica = Banks.newPool(bank.url)) {
        replica.setReadOnly(true);
        LazyConnectionDataSourceProxy proxy = new LazyConnectionDataSourceProxy(primary);
        proxy.setReadOnlyDataSource(replica);
        String session = findSession(bank, proxy, true);
        try (Connection connection = replica.getConnection()) {
          assertEquals(Banks.readSession(connection), session);
        }
      }
    }
  }

  /** With a pool, the call would return after about 15 seconds, and the commit would continue. */
  @Test
  @Tag("soak")
  void singleConnectionIsIdleAfterASlowCommit() throws Exception {
    Banks bank = Banks.MARIADB;
    String account = bank.openAccount();
    try (ReplyCutter relay = new ReplyCutter(bank.host);
        Connection connection =
            DriverManager.getConnection(bank.formatUrl("mariadb://" + relay.host(), ""))) {
      DataSource single = new SingleConnectionDataSource(connection, true);
      relay.delay("XA COMMIT", Duration.ofSeconds(25));
      Banks.COORDINATED.transaction(Options.over(bank.resource).withTimeout(Duration.ofMinutes(1)),
          tx -> Banks.run(tx.join(bank.resource, single), Banks.add(account, 1)));
      assertTrue(relay.hasDelayed(), "the call has returned before its XA COMMIT");
    }
    assertEquals(1, bank.readBalance(account));
  }

  /** Both hosts are the same server, but the driver has a session for each. */
  @Test
  void replicationUrlServesReadOnlyTransactions() throws SQLException {
    for (Banks bank : Banks.values()) {
      String url = bank.formatUrl(bank.url.split(":")[1] + ":replication://HOST,HOST", "");
      try (Connection connection = DriverManager.getConnection(url)) {
        DataSource pool = new SingleConnectionDataSource(connection, true); // It resets nothing.
        String primary = findSession(bank, pool, false);
        assertNotEquals(primary, findSession(bank, pool, true));
        assertFalse(connection.isReadOnly());
        assertEquals(primary, findSession(bank, pool, false));
      }
    }
  }
}
