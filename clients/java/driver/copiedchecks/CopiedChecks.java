import com.zaxxer.hikari.HikariDataSource;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.Map;
import java.util.UUID;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Uses the files to copy with pools of one connection, and prints what goes wrong. */
public final class CopiedChecks {
  private final Gavel gavel = new Gavel(System.getenv("GAVEL_URL").split(","));
  private final HikariDataSource a = pool("JDBC_A");
  private final HikariDataSource b = pool("JDBC_B");
  private final JdbcTemplate jdbc = new JdbcTemplate(a);
  private final TransactionTemplate template = new TransactionTemplate(new GavelTransactionManager(gavel, Map.of("bank_a", a)));

  public static void main(String[] args) throws SQLException {
    CopiedChecks checks = new CopiedChecks();
    checks.hookMarksRollback();
    checks.hookAfterCommitGetsTheConnection();
    checks.interruptedThreadCommits();
    checks.connectionsCloseBeforeTheTransaction();
    System.exit(0);
  }

  private void hookMarksRollback() {
    String entry = UUID.randomUUID().toString();
    try {
      template.execute(status -> {
        TransactionSynchronizationManager.registerSynchronization(new Hook(() -> template.execute(inner -> {
          inner.setRollbackOnly();
          return null;
        }), () -> {}));
        return jdbc.update("INSERT INTO ledger VALUES (?)", entry);
      });
      System.out.println("WRONG: the mark of a hook was ignored");
    } catch (UnexpectedRollbackException e) {
      if (isCommitted(entry)) System.out.println("WRONG: a transaction that was reported as rolled back is committed");
    }
  }

  private void hookAfterCommitGetsTheConnection() {
    try {
      template.execute(status -> {
        TransactionSynchronizationManager.registerSynchronization(new Hook(() -> {}, () -> jdbc.execute("SELECT 1")));
        return null;
      });
    } catch (RuntimeException e) {
      System.out.println("WRONG: a hook after commit has failed: " + e);
    }
  }

  private void interruptedThreadCommits() throws SQLException {
    String entry = UUID.randomUUID().toString();
    try (Connection connection = a.getConnection(); Gavel.Transaction tx = gavel.begin(Duration.ofMinutes(5), "bank_a")) {
      tx.join("bank_a", connection);
      write(connection, entry);
      Thread.currentThread().interrupt();
      try {
        tx.commit();
      } catch (Gavel.InDoubtException e) {
        System.out.println("WRONG: an earlier interrupt has left a prepared branch in doubt");
      }
      if (!Thread.interrupted()) System.out.println("WRONG: the interrupt is lost");
    }
  }

  private void connectionsCloseBeforeTheTransaction() throws SQLException {
    for (int i = 0; i < 20; i++) {
      try (Gavel.Transaction tx = gavel.begin(Duration.ofMinutes(5), "bank_a", "bank_b");
          Connection first = a.getConnection(); Connection second = b.getConnection()) {
        tx.join("bank_a", first);
        tx.join("bank_b", second);
        write(first, UUID.randomUUID().toString());
        write(second, UUID.randomUUID().toString());
      }
      try (Connection next = a.getConnection()) {
        if (!next.getAutoCommit()) System.out.println("WRONG: the pool hands out a connection without autocommit");
      }
    }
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
