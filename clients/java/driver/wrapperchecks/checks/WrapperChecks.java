package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.gaveltx.AbortedException;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** The basic outcomes through each {@link Stack}, at any database product. */
final class WrapperChecks extends Checks {
  private interface Ending {
    void run(Connection bank) throws SQLException;
  }

  private final Gavel gavel = Gavel.connect();

  @ParameterizedTest
  @EnumSource(Stack.class)
  void transfersAreAtomic(Stack stack) throws SQLException {
    List<DataSource> pools = List.of(stack.open(A), stack.open(B));
    for (int bank = 0; bank < pools.size(); bank++) {
      int at = bank;
      Ending failBlock = connection -> {
        throw new SQLException("declined");
      };
      Ending ignoreError = connection -> assertThrows(SQLException.class,
          () -> connection.createStatement().execute("SELECT refuse('40001')"));
      Ending loseSession = connection -> killSession(connection, at == 0 ? A : B);
      for (Ending failure : List.of(failBlock, ignoreError, Connection::commit, loseSession)) {
        SQLException error = assertThrows(SQLException.class, () -> transfer(pools, at, failure));
        assertTrue(failure == failBlock || error instanceof AbortedException, error::toString);
        assertEquals("", where(entry));
        transfer(pools, at, connection -> {});
        assertEquals("ab", where(entry));
      }
    }
  }

  private void transfer(List<DataSource> pools, int bank, Ending ending) throws SQLException {
    gavel.transaction(Options.over("bank_a", "bank_b"), tx -> {
      var joined = List.of(tx.join("bank_a", pools.get(0)), tx.join("bank_b", pools.get(1)));
      insert(joined.get(0));
      insert(joined.get(1));
      ending.run(joined.get(bank));
      return null;
    });
  }

  private void insert(Connection bank) throws SQLException {
    try (PreparedStatement insert = bank.prepareStatement("INSERT INTO ledger VALUES (?)")) {
      insert.setString(1, entry);
      insert.executeUpdate();
    }
  }

  private static void killSession(Connection bank, String url) throws SQLException {
    boolean isPostgres = url.startsWith("jdbc:postgresql");
    try (Statement own = bank.createStatement();
        Connection other = DriverManager.getConnection(url)) {
      ResultSet id =
          own.executeQuery(isPostgres ? "SELECT pg_backend_pid()" : "SELECT CONNECTION_ID()");
      id.next();
      String kill = isPostgres ? "SELECT pg_terminate_backend(%d, 60000)" : "KILL %d";
      other.createStatement().execute(kill.formatted(id.getLong(1)));
    }
  }
}
