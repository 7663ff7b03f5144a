import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.AbortedException;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.GavelException;
import io.github.gaveltx.InDoubtException;
import io.github.gaveltx.Options;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** A driver that continues in a new session must not commit a part of the work, or commit twice. */
final class ReconnectChecks {
  private static final String RECONNECT = "&autoReconnect=true";
  private static final String SEQUENTIAL = "mariadb:sequential://HOST";
  /** Without this setting, the driver would avoid the host of a lost session. */
  private static final String AT_ONCE = "&deniedListTimeout=0";
  private static final String REPLAY = "&transactionReplay=true" + AT_ONCE;

  private interface Work {
    void run(Connection connection) throws SQLException;
  }

  private static void transact(Gavel gavel, Banks bank, DataSource pool, Work work)
      throws SQLException {
    gavel.transaction(Options.over(bank.resource), tx -> {
      work.run(tx.join(bank.resource, pool));
      return null;
    });
  }

  /** Reports whether the work has succeeded. */
  private static boolean attempt(Connection connection, Work work) {
    try {
      work.run(connection);
      return true;
    } catch (SQLException ignoredByTheProgram) {
      return false;
    }
  }

  @Test
  void autoReconnectCommitsNoPart() throws SQLException {
    HikariDataSource withProperty = Banks.newPool(Banks.MYSQL.url);
    withProperty.addDataSourceProperty("autoReconnect", "true");
    checkEachMode(Banks.MYSQL, withProperty);
  }

  @Test
  @Tag("soak")
  void otherSettingsOfMysqlCommitNoPart() throws SQLException {
    for (String more : List.of("", "&autoReconnectForPools=true", "&reconnectAtTxEnd=true")) {
      checkEachMode(Banks.MYSQL, Banks.newPool(Banks.MYSQL.url + RECONNECT + more));
    }
    for (String start : List.of("mysql:", "mysql:replication:", "mysql:loadbalance:")) {
      checkEachMode(Banks.MYSQL, Banks.newPool(
          Banks.MYSQL.formatUrl(start + "//HOST,HOST", RECONNECT + "&failOverReadOnly=false")));
    }
  }

  @Test
  void failoverOfMariaDbCommitsNoPart() throws SQLException {
    for (Banks bank : Banks.values()) {
      checkEachMode(bank, Banks.newPool(bank.formatUrl(SEQUENTIAL, AT_ONCE)));
    }
  }

  private static void checkEachMode(Banks bank, HikariDataSource pool) throws SQLException {
    Banks other = Banks.values()[1 - bank.ordinal()];
    try (pool; HikariDataSource otherPool = Banks.newPool(other.url)) {
      for (Gavel gavel : List.of(Banks.COORDINATED, Banks.GAVEL, Banks.OFFLINE)) {
        checkLostSession(bank, pool, work -> transact(gavel, bank, pool, work));
      }
      String account = other.openAccount();
      checkLostSession(bank, pool, work -> Banks.GAVEL.transaction(Options.over(), tx -> {
        Banks.run(tx.join(other.resource, otherPool), Banks.add(account, 1));
        work.run(tx.join(bank.resource, pool));
        return null;
      }));
      assertEquals(Step.values().length, other.readBalance(account), pool.getJdbcUrl());
    }
  }

  private interface Runner {
    void run(Work work) throws SQLException;
  }

  /** What the program does around the loss of its session. */
  private enum Step {
    NOTHING,
    /** After an error, MySQL's driver tests its session before the next statement. */
    CATCH_ERROR,
    /** The drivers throw no exception from isValid. */
    VALIDATE
  }

  /** The program ignores every error. After each lost session, the next transaction commits. */
  private static void checkLostSession(Banks bank, HikariDataSource pool, Runner runner)
      throws SQLException {
    for (Step step : Step.values()) {
      String account = bank.openAccount();
      String credit = Banks.add(account, 10);
      String context = step + " at " + pool.getJdbcUrl();
      assertThrows(GavelException.class, () -> runner.run(connection -> {
        String session = Banks.readSession(connection);
        Savepoint savepoint = writeAndCatchError(connection, account);
        if (step == Step.CATCH_ERROR) {
          attempt(connection, c -> Banks.run(c, "SELECT missing"));
        }
        bank.killSession(session);
        if (step == Step.VALIDATE) {
          attempt(connection, c -> c.isValid(60));
        }
        for (int i = 0; i < 2; i++) {
          if (!attempt(connection, c -> c.createStatement().executeUpdate(credit))) {
            attempt(connection, c -> c.rollback(savepoint));
          }
        }
        attempt(connection, c -> Banks.run(c, "COMMIT"));
      }), context);
      assertEquals(0, bank.readBalance(account), context);
      runner.run(connection -> writeAndCatchError(connection, account));
      assertEquals(1, bank.readBalance(account), context);
    }
  }

  private static Savepoint writeAndCatchError(Connection connection, String account)
      throws SQLException {
    Banks.run(connection, Banks.add(account, 1));
    Savepoint savepoint = connection.setSavepoint();
    assertThrows(SQLException.class, () -> Banks.run(connection, "SELECT missing"));
    connection.rollback(savepoint);
    return savepoint;
  }

  @Test
  void replayRepeatsOnlyTheTransaction() throws SQLException {
    Banks bank = Banks.MYSQL;
    try (HikariDataSource pool = Banks.newPool(bank.formatUrl(SEQUENTIAL, REPLAY))) {
      for (Gavel gavel : List.of(Banks.GAVEL, Banks.OFFLINE)) {
        String account = bank.openAccount();
        transact(gavel, bank, pool, connection -> Banks.run(connection, "DO 1"));
        try (Connection earlier = pool.getConnection()) {
          Banks.run(earlier, Banks.add(account, 100));
        }
        assertDoesNotThrow(() -> transact(gavel, bank, pool, connection -> {
          Banks.run(connection, Banks.add(account, 1));
          bank.killSession(Banks.readSession(connection));
          Banks.run(connection, Banks.add(account, 10));
        }));
        assertEquals(111, bank.readBalance(account));
      }
    }
  }

  @Test
  void failedReplayCommitsNoPart() throws SQLException {
    Banks bank = Banks.MYSQL;
    try (HikariDataSource pool = Banks.newPool(bank.formatUrl(SEQUENTIAL, REPLAY))) {
      String account = bank.openAccount();
      String insert = "INSERT INTO ledger VALUES ('" + account + "')";
      assertThrows(AbortedException.class, () -> transact(Banks.GAVEL, bank, pool, connection -> {
        Banks.run(connection, Banks.add(account, 1));
        Banks.run(connection, insert);
        Banks.run(connection, Banks.add(account, 10));
        bank.killSession(Banks.readSession(connection));
        bank.observe(insert);
        attempt(connection, c -> Banks.run(c, insert));
      }));
      assertEquals(0, bank.readBalance(account));
    }
  }

  @Test
  void replayCommitsOnlyOnce() throws Exception {
    checkLostCommit(Banks.GAVEL, Banks.MYSQL, "ONE PHASE");
    checkLostCommit(Banks.OFFLINE, Banks.MARIADB, "COMMIT");
    checkLostCommit(Banks.COORDINATED, Banks.MARIADB, "XA COMMIT");
  }

  private static void checkLostCommit(Gavel gavel, Banks bank, String commit) throws Exception {
    String account = bank.openAccount();
    try (ReplyCutter relay = new ReplyCutter(bank.host);
        HikariDataSource pool =
            Banks.newPool(bank.formatUrl(SEQUENTIAL.replace("HOST", relay.host()), REPLAY))) {
      try {
        transact(gavel, bank, pool, connection -> {
          Banks.run(connection, Banks.add(account, 1));
          relay.cutAfter(commit);
        });
      } catch (InDoubtException e) {
        assertTrue(gavel != Banks.COORDINATED, "the coordinator knows the outcome");
      }
      assertTrue(relay.hasCut(), commit);
    }
    assertEquals(1, bank.readBalance(account), commit);
  }
}
