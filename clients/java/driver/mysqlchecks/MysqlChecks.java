import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.AbortedException;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.Loan;
import io.github.gaveltx.Options;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Map;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;

/** GAVEL_URL has no coordinator, and the account of JDBC_URL has no access to gavel's tables. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
final class MysqlChecks {
  private static final String INSERT = "INSERT INTO ledger VALUES ('check 1'), ('check 2')";
  private static final String READ = " FROM ledger WHERE transfer LIKE 'check%' ORDER BY transfer";
  private static final Options BANK = Options.over("bank");

  private final Gavel inTest = Gavel.builder().testMode(true).build();
  private final HikariDataSource pool = new HikariDataSource();

  @BeforeAll
  void insertRows() throws SQLException {
    pool.setJdbcUrl(System.getenv("JDBC_URL"));
    pool.setMaximumPoolSize(1);
    inTest.transaction(BANK, tx -> run(tx.join("bank", pool), INSERT, 0));
  }

  @Test
  void streamErrorPreventsCommit() {
    String query = "SELECT IF(transfer = 'check 2', refuse('22012'), 0)" + READ;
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

  @Test
  void rollbackAfterAFailedWriteEndsOnlyTheHelper() throws SQLException {
    boolean hasFailed = Gavel.configure().testMode(true).build().transaction(BANK, tx -> {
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
    Gavel gavel = Gavel.builder().build();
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
