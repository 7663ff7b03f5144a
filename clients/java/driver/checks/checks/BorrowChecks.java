package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.AbortedException;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.GlobalIsolation;
import io.github.gaveltx.Options;
import io.github.gaveltx.Transaction;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/** Which connection a transaction borrows, and whether it returns that connection. */
final class BorrowChecks extends Checks {
  private static final Options BANK = Options.over("bank_a");
  private static final String SESSION = "SELECT pg_backend_pid()";

  private final Gavel gavel = Gavel.connect();

  private static HikariDataSource openPool(String name) {
    HikariDataSource pool = new HikariDataSource();
    pool.setJdbcUrl(A + "&ApplicationName=" + name);
    pool.setMaximumPoolSize(1);
    return pool;
  }

  private static String ask(Connection connection, String sql) throws SQLException {
    try (PreparedStatement statement = connection.prepareStatement(sql)) {
      ResultSet row = statement.executeQuery();
      return row.next() ? row.getString(1) : null;
    }
  }

  private String ask(Options options, DataSource pool, String sql) throws SQLException {
    return gavel.transaction(options, tx -> ask(tx.join("bank_a", pool), sql));
  }

  @Test
  void readOnlyTransactionUsesTheReadOnlyPool() throws SQLException {
    try (HikariDataSource primary = openPool("primary");
        HikariDataSource replica = openPool("replica")) {
      LazyConnectionDataSourceProxy proxy = new LazyConnectionDataSourceProxy(primary);
      proxy.setReadOnlyDataSource(replica);
      String query = "SHOW application_name";
      Options reading = BANK.withReadOnly(true);
      try (Transaction writer = gavel.begin(BANK); Transaction reader = gavel.begin(reading)) {
        assertEquals("primary", ask(writer.join("bank_a", proxy), query));
        assertEquals("replica", ask(reader.join("bank_a", proxy), query));
      }
      assertEquals("primary",
          ask(reading.withGlobalIsolation(GlobalIsolation.READ_COMMITTED), proxy, query));
      for (DataSource pool : List.of(primary, replica)) {
        try (Connection connection = pool.getConnection()) {
          assertFalse(connection.isReadOnly());
        }
      }
    }
  }

  private interface Cleanup {
    void run(Transaction tx, Connection joined, PreparedStatement earlier) throws SQLException;
  }

  /** Returns the session of a failed transaction, which refuses the cleanup. */
  private String failBefore(DataSource pool, Cleanup cleanup) throws SQLException {
    try (Transaction tx = gavel.begin(BANK)) {
      Connection joined = tx.join("bank_a", pool);
      String session = ask(joined, SESSION);
      PreparedStatement earlier = joined.prepareStatement("SELECT pg_advisory_unlock_all()");
      Savepoint savepoint = joined.setSavepoint();
      joined.rollback();
      assertThrows(AbortedException.class, () -> joined.rollback(savepoint));
      assertThrows(AbortedException.class, () -> cleanup.run(tx, joined, earlier));
      return session;
    }
  }

  @Test
  void refusedCleanupCostsTheConnection() throws SQLException {
    try (HikariDataSource pool = openPool("cleanup")) {
      for (Cleanup cleanup : List.<Cleanup>of((tx, joined, earlier) -> joined.createStatement(),
          (tx, joined, earlier) -> earlier.execute(),
          (tx, joined, earlier) -> tx.join("bank_a", pool))) {
        assertNotEquals(failBefore(pool, cleanup), ask(BANK, pool, SESSION));
      }
    }
  }

  @Test
  void failureWithoutCleanupKeepsTheConnection() throws SQLException {
    try (HikariDataSource pool = openPool("kept")) {
      String session = ask(BANK, pool, SESSION);
      assertThrows(SQLException.class, () -> ask(BANK, pool, "SELECT 1 / 0"));
      failBefore(pool, (tx, joined, earlier) -> joined.getMetaData());
      assertEquals(session, ask(BANK, pool, SESSION));
    }
  }

  @Test
  void onlyConnectionOfADataSourceStaysOpen() throws SQLException {
    SingleConnectionDataSource single = new SingleConnectionDataSource(A, true);
    try {
      assertEquals(failBefore(single, (tx, joined, earlier) -> earlier.execute()),
          ask(BANK, single, SESSION));
    } finally {
      single.destroy();
    }
  }
}
