package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.gaveltx.AbortedException;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;
import java.sql.Connection;
import java.sql.SQLException;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.datasource.DriverManagerDataSource;

/** The operator has chosen both banks. The server of bank_a has no slots. */
final class TwoDelegatesChecks extends Checks {
  private final Gavel gavel = Gavel.connect();

  private void book(String atB, String atA) throws SQLException {
    gavel.transaction(Options.over(), tx -> {
      Connection b = tx.join("bank_b", new DriverManagerDataSource(B));
      write(b, entry);
      b.createStatement().execute(atB);
      return tx.join("bank_a", new DriverManagerDataSource(A)).createStatement().execute(atA);
    });
  }

  @Test
  void firstWriterByNameDecides() throws SQLException {
    String insert = "INSERT INTO ledger VALUES ('" + entry + "')";
    book("SELECT 1", insert);
    assertEquals("ab", where(entry));
    book("NOTIFY unheard", "SELECT 1");
    assertEquals("b", where(entry));
    String error =
        assertThrows(AbortedException.class, () -> book("NOTIFY unheard", insert)).getMessage();
    assertTrue(error.contains("because bank_a is the transaction's delegate"), error);
    assertEquals("", where(entry));
  }
}
