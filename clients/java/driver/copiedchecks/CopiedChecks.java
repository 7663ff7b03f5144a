import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import com.zaxxer.hikari.HikariDataSource;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.Map;
import java.util.UUID;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Uses the files to copy with pools of one connection. */
@SuppressWarnings("deprecation")
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
final class CopiedChecks {
  private final Gavel gavel = new Gavel(System.getenv("GAVEL_URL").split(","));
  private final HikariDataSource a = pool("JDBC_A");
  private final HikariDataSource b = pool("JDBC_B");
  private final JdbcTemplate jdbc = new JdbcTemplate(a);
  private final TransactionTemplate template = new TransactionTemplate(new GavelTransactionManager(gavel, Map.of("bank_a", a)));

  @Test
  void hookMarksRollback() {
    String entry = UUID.randomUUID().toString();
    try {
      template.execute(status -> {
        TransactionSynchronizationManager.registerSynchronization(new Hook(() -> template.execute(inner -> {
          inner.setRollbackOnly();
          return null;
        }), () -> {}));
        return jdbc.update("INSERT INTO ledger VALUES (?)", entry);
      });
      fail("the mark of a hook was ignored");
    } catch (UnexpectedRollbackException e) {
      assertFalse(isCommitted(entry), "a transaction that was reported as rolled back is committed");
    }
  }

  @Test
  void hookAfterCommitGetsTheConnection() {
    try {
      template.execute(status -> {
        TransactionSynchronizationManager.registerSynchronization(new Hook(() -> {}, () -> jdbc.execute("SELECT 1")));
        return null;
      });
    } catch (RuntimeException e) {
      fail("a hook after commit has failed: " + e);
    }
  }

  @Test
  void interruptedThreadCommits() throws SQLException {
    String entry = UUID.randomUUID().toString();
    try (Connection connection = a.getConnection(); Gavel.Transaction tx = gavel.begin(Duration.ofMinutes(5), "bank_a")) {
      tx.join("bank_a", connection);
      write(connection, entry);
      Thread.currentThread().interrupt();
      try {
        tx.commit();
      } catch (Gavel.InDoubtException e) {
        fail("an earlier interrupt has left a prepared branch in doubt");
      }
      assertTrue(Thread.interrupted(), "the interrupt is lost");
    }
  }

  @Test
  void connectionsCloseBeforeTheTransaction() throws SQLException {
    for (int i = 0; i < 20; i++) {
      try (Gavel.Transaction tx = gavel.begin(Duration.ofMinutes(5), "bank_a", "bank_b");
          Connection first = a.getConnection(); Connection second = b.getConnection()) {
        tx.join("bank_a", first);
        tx.join("bank_b", second);
        write(first, UUID.randomUUID().toString());
        write(second, UUID.randomUUID().toString());
      }
      try (Connection next = a.getConnection()) {
        assertTrue(next.getAutoCommit(), "the pool hands out a connection without autocommit");
      }
    }
  }

  /** In a batch, and in a prepared statement. */
  @Test
  void lockComesBeforeTheSnapshot() throws SQLException {
    for (boolean isBatch : new boolean[] {true, false}) {
      String entry = UUID.randomUUID().toString();
      try (Connection connection = a.getConnection(); Connection other = DriverManager.getConnection(a.getJdbcUrl());
          Gavel.Transaction tx = gavel.begin(Duration.ofMinutes(5), "bank_a"); Statement batch = connection.createStatement()) {
        connection.setTransactionIsolation(Connection.TRANSACTION_REPEATABLE_READ);
        tx.join("bank_a", connection);
        write(other, entry);
        if (isBatch) {
          batch.addBatch("SET LOCAL a.b = 1 -- first");
          batch.addBatch("LOCK ledger");
          batch.addBatch("DELETE FROM ledger WHERE transfer = '" + entry + "'");
          batch.executeBatch();
        } else {
          PreparedStatement prepared = connection.prepareStatement("LOCK ledger; DELETE FROM ledger WHERE transfer = ?");
          prepared.setString(1, entry);
          prepared.execute();
        }
        tx.commit();
      }
      assertFalse(isCommitted(entry), "the branch has read rows from before its lock; batch: " + isBatch);
    }
  }

  @Test
  void workBeforeJoinCannotCommit() throws SQLException {
    String entry = UUID.randomUUID().toString();
    try (Connection connection = a.getConnection(); Gavel.Transaction tx = gavel.begin(Duration.ofMinutes(5), "bank_a")) {
      connection.setAutoCommit(false);
      write(connection, entry);
      tx.join("bank_a", connection);
      ResultSet limit = connection.createStatement().executeQuery("SHOW idle_in_transaction_session_timeout");
      assertFalse(!limit.next() || limit.getString(1).equals("0"), "a paused process would keep its rows");
      connection.commit();
      fail("a commit within the transaction has succeeded");
    } catch (Gavel.AbortedException e) {
      assertFalse(isCommitted(entry), "the work before join is committed");
    }
  }

  @Test
  void commitsWithForcedBinaryTransfer() throws SQLException {
    String entry = UUID.randomUUID().toString();
    try (Connection connection = DriverManager.getConnection(a.getJdbcUrl() + "&prepareThreshold=-1");
        Gavel.Transaction tx = gavel.begin(Duration.ofMinutes(5), "bank_a")) {
      tx.join("bank_a", connection);
      write(connection, entry);
      tx.commit();
    }
    assertTrue(isCommitted(entry));
  }

  private boolean isCommitted(String entry) {
    return !jdbc.queryForList("SELECT 1 FROM ledger WHERE transfer = ?", entry).isEmpty();
  }

  private static void write(Connection connection, String entry) throws SQLException {
    try (Statement statement = connection.createStatement()) {
      statement.execute("INSERT INTO ledger VALUES ('" + entry + "')");
    }
  }

  private static HikariDataSource pool(String variable) {
    HikariDataSource pool = new HikariDataSource();
    pool.setJdbcUrl(System.getenv(variable));
    pool.setMaximumPoolSize(1);
    pool.setConnectionTimeout(20_000);
    return pool;
  }

  private record Hook(Runnable before, Runnable after) implements TransactionSynchronization {
    @Override
    public void beforeCommit(boolean readOnly) {
      before.run();
    }

    @Override
    public void afterCommit() {
      after.run();
    }
  }
}
