import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.AbortedException;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.Loan;
import io.github.gaveltx.Options;
import io.github.gaveltx.Transaction;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import javax.sql.DataSource;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.springframework.jdbc.datasource.DriverManagerDataSource;

/** GAVEL_URL has no coordinator, and the account of JDBC_URL has no access to gavel's tables. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
final class MysqlChecks {
  private static final String INSERT = "INSERT INTO ledger VALUES ('check 1'), ('check 2')";
  private static final String READ = " FROM ledger WHERE transfer LIKE 'check%' ORDER BY transfer";
  private static final Options BANK = Options.over("bank");

  private final Gavel inTest = Gavel.configure().testMode(true).build();
  private final HikariDataSource pool = new HikariDataSource();

  @BeforeAll
  void insertRows() throws SQLException {
    pool.setJdbcUrl(System.getenv("JDBC_URL"));
    pool.setMaximumPoolSize(1);
    inTest.transaction(BANK, tx -> run(tx.join("bank", pool), INSERT, 0));
  }

  @Test
  void fatalStreamErrorPreventsCommit() {
    String query = "SELECT IF(transfer = 'check 2', refuse('40001'), 0)" + READ;
    assertThrows(AbortedException.class, () -> inTest.transaction(BANK, tx -> {
      Connection bank = tx.join("bank", pool);
      int fetchSize = pool.getJdbcUrl().startsWith("jdbc:mysql") ? Integer.MIN_VALUE : 1;
      return assertThrows(SQLException.class, () -> run(bank, query, fetchSize));
    }));
  }

  @Test
  void abortedConnectionLeavesUnknownPool() throws SQLException {
    try (Connection lent = pool.getConnection()) {
      assertThrows(AbortedException.class, () -> inTest.transaction(BANK,
          tx -> run(tx.join("bank", lent), "USE information_schema", 0)));
    }
    try (Connection next = pool.getConnection()) {
      assertEquals(2, run(next, "SELECT 1" + READ, 0));
    }
  }

  @Test
  void stateOfAnotherLoanIsRefused() {
    Map.of("SET time_zone = '+01:00'", "SELECT 1", "SELECT 1", "SELECT FOUND_ROWS()")
        .forEach((other, own) -> {
          var refusal = assertThrows(AbortedException.class, () -> inTest.transaction(BANK, tx -> {
            Connection bank = tx.join("bank", pool);
            Connection first = new Loan().attach(bank, bank);
            run(first, "SELECT 2", 0);
            run(first, own, 0);
            run(new Loan().attach(bank, bank), other, 0);
            return run(first, own, 0);
          }));
          assertTrue(refusal.getMessage().contains("helper"), refusal.getMessage());
        });
  }

  /** A DataSource around gavel's sets the tenant on each connection that it lends. */
  @Test
  void tenantOfAClosedLoanIsRefused() throws SQLException {
    assertEquals(1, readAfterLoan("SET @tenant = 1", "SET @tenant = 1"));
    assertEquals(1, readAfterLoan("SET @tenant = 1", "SET @row = 0"));
    Map.of("SET @tenant = 1", "SET @row = 0, @tenant := 2",
        "SET time_zone = '+01:00'", "SET @@time_zone = '+02:00'").forEach((own, other) -> {
          var refusal = assertThrows(AbortedException.class, () -> readAfterLoan(own, other));
          assertTrue(refusal.getMessage().contains(own + "\" again"), refusal.getMessage());
        });
  }

  private int readAfterLoan(String own, String other) throws SQLException {
    return inTest.transaction(BANK, tx -> {
      Connection bank = tx.join("bank", pool);
      run(bank, own, 0);
      Loan loan = new Loan();
      run(loan.attach(bank, bank), other, 0);
      loan.close();
      return run(bank, "SELECT 1", 0);
    });
  }

  @Test
  void databaseOfASecondConnectionIsRefused() throws SQLException {
    AtomicReference<String> choice = new AtomicReference<>("DO 0");
    DataSource tenants = new DriverManagerDataSource(pool.getJdbcUrl()) {
      @Override
      public Connection getConnection() throws SQLException {
        Connection connection = super.getConnection();
        run(connection, choice.get(), 0);
        return connection;
      }
    };
    var refusal = assertThrows(AbortedException.class, () -> inTest.transaction(BANK, tx -> {
      Connection bank = tx.join("bank", tenants);
      Loan.copySettings(bank);
      choice.set("USE information_schema");
      Loan.copySettings(bank);
      return null;
    }));
    assertTrue(refusal.getMessage().contains("information_schema"), refusal.getMessage());
  }

  @Test
  void rollbackDependsOnTheFunctions() throws SQLException {
    assertFalse(failsByRollback("SELECT DATE_FORMAT(NOW(), '%Y')"));
    assertTrue(failsByRollback("SELECT IF(FALSE, refuse('22012'), 0)"));
  }

  private boolean failsByRollback(String query) throws SQLException {
    try (Transaction tx = inTest.begin(BANK)) {
      Connection bank = tx.join("bank", pool);
      Loan loan = new Loan();
      loan.setAutoCommit(false);
      run(loan.attach(bank, bank), query, 0);
      loan.rollback();
      return tx.hasFailed();
    }
  }

  @Test
  void rollbackAfterAFailedWriteEndsOnlyTheHelper() throws SQLException {
    boolean hasFailed = inTest.transaction(BANK, tx -> {
      Connection bank = tx.join("bank", pool);
      Loan loan = new Loan();
      loan.setAutoCommit(false);
      assertThrows(SQLException.class,
          () -> run(loan.attach(bank, bank), "INSERT INTO ledger (missing) VALUES (1)", 0));
      loan.rollback();
      return tx.hasFailed();
    });
    assertFalse(hasFailed);
  }

  @Test
  void readOnlyRejectsWrites() throws SQLException {
    Gavel gavel = Gavel.connect();
    Options reading = BANK.withReadOnly(true).withIsolation(Options.Isolation.SERIALIZABLE);
    int rows = gavel.transaction(reading, tx -> run(tx.join("bank", pool), "SELECT 1" + READ, 0));
    assertEquals(2, rows);
    SQLException refusal = assertThrows(SQLException.class,
        () -> gavel.transaction(reading, tx -> run(tx.join("bank", pool), INSERT, 0)));
    assertEquals(1792, refusal.getErrorCode());
  }

  /** Returns the number of result rows. */
  private static int run(Connection connection, String sql, int fetchSize) throws SQLException {
    try (Statement statement = connection.createStatement()) {
      statement.setFetchSize(fetchSize);
      ResultSet rows = statement.execute(sql) ? statement.getResultSet() : null;
      int count = 0;
      while (rows != null && rows.next()) {
        count++;
      }
      return count;
    }
  }
}
