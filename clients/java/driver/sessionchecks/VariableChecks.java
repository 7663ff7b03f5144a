import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.gaveltx.AbortedException;
import io.github.gaveltx.Loan;
import io.github.gaveltx.Options;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.datasource.DriverManagerDataSource;

/** Two helpers share one session, but must not get each other's variables and locks. */
final class VariableChecks {
  /** Runs texts on two helpers in turn, and returns the last value. */
  private static String alternate(Banks bank, String... texts) throws SQLException {
    return Banks.GAVEL.transaction(Options.over(bank.resource), tx -> {
      Connection joined = tx.join(bank.resource, new DriverManagerDataSource(bank.url));
      List<Loan> loans = List.of(new Loan(), new Loan());
      String value = null;
      for (int i = 0; i < texts.length; i++) {
        loans.get(i % 2).setAutoCommit(false);
        value = Banks.run(loans.get(i % 2).attach(joined, joined), texts[i]);
      }
      return value;
    });
  }

  private static void expectRefusal(String cause, Banks bank, String... texts) {
    String message =
        assertThrows(AbortedException.class, () -> alternate(bank, texts)).getMessage();
    assertTrue(message.contains(cause), message);
  }

  @Test
  void variableOfAQueryIsPrivate() throws SQLException {
    // The sum is a DOUBLE if the variable is new.
    String count = "SELECT CAST(MAX(@n := @n + 1) AS SIGNED) "
        + "FROM (SELECT 1 AS a) t, (SELECT @n := 0) start";
    for (Banks bank : Banks.values()) {
      expectRefusal("another connection", bank, "SELECT @t := 1", "SELECT @t := 2", "SELECT 1");
      String into = "SELECT COUNT(*) INTO @n FROM acct";
      expectRefusal("another connection", bank, into, into, "SELECT @n");
      assertEquals("7", alternate(bank, into, count, "SELECT 7"));
      assertEquals("1", alternate(bank, count, count, count));
      assertEquals("1", alternate(bank, "SET @t = 1", "SET @t = 1", "SELECT @t"));
    }
  }

  @Test
  void locksAreNotSharedSilently() throws SQLException {
    for (Banks bank : Banks.values()) {
      String next = "SELECT " + "id, ".repeat(400) + "bal FROM acct WHERE id = '"
          + bank.openAccount() + "' FOR UPDATE SKIP LOCKED";
      expectRefusal("would not notice the locks", bank, next, next);
      expectRefusal("would not notice the locks", bank,
          "SELECT GET_LOCK('job', 5)", "SELECT GET_LOCK('job', 0)");
    }
  }

  /** Borrows a helper's connection from a DataSource that sets each tenant in turn. */
  private static void borrow(Banks bank, String... tenants) throws SQLException {
    Deque<String> waiting = new ArrayDeque<>(List.of(tenants));
    DataSource pool = new DriverManagerDataSource(bank.url) {
      @Override
      public Connection getConnection() throws SQLException {
        Connection connection = super.getConnection();
        Banks.run(connection, "SET @tenant = " + waiting.remove());
        return connection;
      }
    };
    Banks.GAVEL.transaction(Options.over(bank.resource), tx -> {
      Loan.copySettings(tx.join(bank.resource, pool));
      return null;
    });
  }

  /** At MySQL, the account may not list its variables. */
  @Test
  void variableOfADataSourceIsCompared() throws SQLException {
    borrow(Banks.MARIADB, "1", "1");
    for (Banks bank : Banks.values()) {
      String message =
          assertThrows(AbortedException.class, () -> borrow(bank, "1", "2")).getMessage();
      assertTrue(message.contains("put your DataSource around gavel's"), message);
    }
  }
}
