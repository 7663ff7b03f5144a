package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.gaveltx.AbortedException;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.datasource.DriverManagerDataSource;

/** The operator has chosen bank_a at PostgreSQL, and bank_b is at MariaDB. */
final class MixedDelegateChecks extends Checks {
  private static final List<List<String>> ORDERS =
      List.of(List.of("bank_a", "bank_b"), List.of("bank_b", "bank_a"));

  private void book(Gavel gavel, List<String> order, String atA) throws SQLException {
    gavel.transaction(Options.over(), tx -> {
      for (String bank : order) {
        boolean isA = bank.equals("bank_a");
        Connection joined = tx.join(bank, new DriverManagerDataSource(isA ? A : B));
        joined.createStatement().execute("INSERT INTO ledger VALUES ('" + entry + "')");
        joined.createStatement().execute(isA ? atA : "DO 1");
      }
      return null;
    });
  }

  /** It needs bank_b without markers. */
  @Test
  void postgresDecidesBesideXa() throws SQLException {
    try (Gavel gavel = Gavel.connect()) {
      for (List<String> order : ORDERS) {
        book(gavel, order, "NOTIFY unheard");
        assertEquals("ab", where(entry));
      }
    }
  }

  /** It needs bank_b with markers. */
  @Test
  void branchWithoutXaStaysTheDelegate() throws SQLException {
    try (Gavel gavel = Gavel.connect()) {
      for (List<String> order : ORDERS) {
        book(gavel, order, "SELECT 1");
        assertEquals("ab", where(entry));
        String error = assertThrows(AbortedException.class,
            () -> book(gavel, order, "NOTIFY unheard")).getMessage();
        assertTrue(error.contains("because bank_b is the transaction's delegate"), error);
        assertEquals("", where(entry));
      }
    }
  }
}
