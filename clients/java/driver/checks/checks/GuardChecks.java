package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.AbortedException;
import io.github.gaveltx.ExtendedOptions;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.HeuristicException;
import io.github.gaveltx.Options;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.postgresql.core.BaseConnection;
import org.postgresql.core.BaseStatement;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/** A writer always has the guard's cursor. A reader gets the cursor before it could commit. */
class GuardChecks extends Checks {
  interface Step {
    void run(Connection connection) throws SQLException;
  }

  final Gavel gavel = Gavel.connect();
  final HikariDataSource a = DriverChecks.newPool(A);
  final HikariDataSource b = DriverChecks.newPool(B);

  ExtendedOptions options() {
    return ExtendedOptions.of(Options.over());
  }

  final ExtendedOptions readOnly() {
    return options().withReadOnly(true);
  }

  static ResultSet query(Connection connection, String sql) throws SQLException {
    ResultSet row = connection.prepareStatement(sql).executeQuery();
    row.next();
    return row;
  }

  private void expectNothingCommits(Step stray) throws SQLException {
    expectNoWriteCommits(stray);
    expectReaderHasGuard(a, stray);
  }

  private void expectReaderHasGuard(DataSource source, Step stray) {
    List<SQLException> errors = new ArrayList<>();
    assertThrows(SQLException.class, () -> gavel.transaction(readOnly(), tx -> {
      Connection connection = tx.join("bank_a", source);
      query(connection, "SELECT 1");
      return errors.add(assertThrows(SQLException.class, () -> stray.run(connection)));
    }));
    assertFalse(errors.isEmpty() || errors.get(0) instanceof HeuristicException);
  }

  /** Runs a stray end with one database, before a second database, and after it. */
  private void expectNoWriteCommits(Step stray) throws SQLException {
    for (String order : List.of("stray", "stray second", "second stray")) {
      assertThrows(SQLException.class, () -> gavel.transaction(options(), tx -> {
        write(tx.join("bank_a", a), entry);
        for (String step : order.split(" ")) {
          if (step.equals("stray")) {
            stray.run(tx.join("bank_a", a));
          } else {
            write(tx.join("bank_b", b), entry);
          }
        }
        return null;
      }), order);
      assertEquals("", where(entry), order);
    }
  }

  @Test
  void readerNeedsNoGuard() throws SQLException {
    assertEquals(0, (int) gavel.transaction(readOnly(), tx -> query(
        tx.join("bank_a", a), "SELECT count(*) FROM pg_cursors WHERE is_holdable").getInt(1)));
  }

  final Connection keepDriver() throws SQLException {
    try (Connection lent = a.getConnection()) {
      return lent.unwrap(BaseConnection.class);
    }
  }

  @Test
  void keptDriverCannotCommit() throws SQLException {
    Connection driver = keepDriver();
    expectNoWriteCommits(c -> driver.commit());
  }

  @Test
  void readerNoticesAHiddenEnd() throws SQLException {
    Connection driver = keepDriver();
    assertThrows(HeuristicException.class, () -> gavel.transaction(readOnly(), tx -> {
      query(tx.join("bank_a", a), "SELECT 1");
      driver.commit();
      query(tx.join("bank_a", a), "SELECT 1");
      return driver.isReadOnly() ? 0 : write(tx.join("bank_a", a), entry);
    }));
    assertEquals("", where(entry));
  }

  @Test
  void textCannotCommit() throws SQLException {
    expectNothingCommits(c -> c.createStatement().execute("/* SELECT */ END"));
    expectNothingCommits(c -> c.prepareStatement("SELECT 1; COMMIT AND CHAIN").execute());
    expectNothingCommits(c -> {
      Statement batch = c.createStatement();
      batch.addBatch("DELETE FROM ledger WHERE false");
      batch.addBatch("COMMIT");
      batch.executeBatch();
    });
  }

  @Test
  void unwrappedObjectCannotCommit() throws SQLException {
    expectNothingCommits(c -> c.unwrap(BaseConnection.class).commit());
    expectNothingCommits(
        c -> c.createStatement().unwrap(BaseStatement.class).getConnection().commit());
  }

  @Test
  void arrayCannotCommit() throws SQLException {
    expectNothingCommits(c -> query(c, "SELECT ARRAY[1]").getArray(1).getResultSet()
        .getStatement().getConnection().commit());
  }

  @Test
  void refcursorCannotCommit() throws SQLException {
    try (Connection only = a.getConnection()) {
      only.createStatement().execute("CREATE OR REPLACE FUNCTION " + System.getenv("SCHEMA")
          + ".open_rows(OUT c refcursor) LANGUAGE plpgsql AS 'BEGIN OPEN c FOR SELECT 1; END'");
    }
    expectNothingCommits(c -> {
      Object rows = query(c, "SELECT " + System.getenv("SCHEMA") + ".open_rows()").getObject(1);
      ((ResultSet) rows).getStatement().getConnection().commit();
    });
  }

  @Test
  void guardSurvivesASavepoint() throws SQLException {
    expectNothingCommits(c -> {
      Savepoint savepoint = c.setSavepoint();
      Connection driver = c.unwrap(BaseConnection.class);
      c.rollback(savepoint);
      driver.commit();
    });
  }

  @Test
  void replacementOfAFailedTransactionCannotCommit() throws SQLException {
    Step replace = c -> {
      assertThrows(SQLException.class, () -> query(c, "SELECT 1/0"));
      c.createStatement().execute("ROLLBACK AND CHAIN");
      write(c, entry);
    };
    expectNoWriteCommits(replace);
    assertThrows(HeuristicException.class, () -> gavel.transaction(readOnly(), tx -> {
      replace.run(tx.join("bank_a", a));
      return null;
    }));
    assertEquals("", where(entry));
  }

  @Test
  void sharedConnectionHasItsGuardFromTheStart() throws SQLException {
    try (Connection held = a.getConnection()) {
      expectReaderHasGuard(new SingleConnectionDataSource(held, false), c -> held.commit());
    }
  }

  @Test
  void secondDatabaseCanJoinInASavepoint() throws SQLException {
    gavel.transaction(options(), tx -> {
      Connection first = tx.join("bank_a", a);
      write(first, entry);
      Savepoint savepoint = first.setSavepoint();
      write(tx.join("bank_b", b), entry);
      query(first, "SELECT 1");
      first.rollback(savepoint);
      return null;
    });
    assertEquals("ab", where(entry));
  }

  @Test
  void calledServiceDecidesTheEarlierWork() throws SQLException {
    assertThrows(AbortedException.class, () -> gavel.transaction(options(), tx -> {
      write(tx.join("bank_a", a), entry);
      return tx.beginCall("a service that never responds");
    }));
    assertEquals("", where(entry));
  }
}
