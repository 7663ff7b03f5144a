package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTimeoutPreemptively;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.AbortedException;
import io.github.gaveltx.ExtendedOptions;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.GlobalLevel;
import io.github.gaveltx.HeuristicException;
import io.github.gaveltx.Message;
import io.github.gaveltx.Options;
import io.github.gaveltx.Part;
import io.github.gaveltx.Transaction;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.time.Duration;
import java.util.List;
import java.util.UUID;
import org.junit.jupiter.api.Test;
import org.postgresql.copy.CopyOut;
import org.postgresql.core.BaseConnection;

/** The rules of a deferred timeout. All checks of the guard apply to it too. */
final class DeferredChecks extends GuardChecks {
  private static final String HAS_LIMITS = "SELECT current_setting('statement_timeout') <> '0' "
      + "AND current_setting('idle_in_transaction_session_timeout') <> '0'";

  @Override
  ExtendedOptions options() {
    return super.options().withDeferredTimeout(Duration.ofMinutes(2));
  }

  /** Asks on the driver's connection, so the client cannot catch up first. */
  private static boolean hasLimits(Connection driver) throws SQLException {
    return query(driver, HAS_LIMITS).getBoolean(1);
  }

  @Test
  void oneDatabaseOutlastsTheTimeout() throws SQLException {
    gavel.transaction(options().withDeferredTimeout(Duration.ofMillis(1)), tx -> {
      write(tx.join("bank_a", a), entry);
      return query(tx.join("bank_a", a), "SELECT pg_sleep(0.05)");
    });
    assertEquals("a", where(entry));
  }

  @Test
  void secondDatabaseStartsTheTimer() throws SQLException {
    // The timeout must outlast the join, which would otherwise fail without a timer.
    try (Transaction tx = gavel.begin(options().withDeferredTimeout(Duration.ofSeconds(3)))) {
      Connection first = tx.join("bank_a", a);
      write(first, entry);
      AbortedException error = assertThrows(AbortedException.class, () -> {
        tx.join("bank_b", b);
        query(first, "SELECT pg_sleep(10)");
      });
      assertTrue(error.isTimeout());
    }
    assertEquals("", where(entry));
  }

  @Test
  void eachParticipantSetsTheLimitsAtOnce() throws SQLException {
    Connection driver = keepDriver();
    for (String second : List.of("database", "reader", "service", "message")) {
      try (Transaction tx = gavel.begin(options().withReadOnly(second.equals("reader")))) {
        assertFalse(hasLimits(tx.join("bank_a", a)), second);
        switch (second) {
          case "service" -> tx.beginCall(second);
          case "message" -> tx.publish("bank_a", new Message("topic", "", new byte[0]));
          default -> tx.join("bank_b", b);
        }
        assertTrue(hasLimits(driver), second);
      }
    }
  }

  @Test
  void coordinatedTransactionHasLimitsFromTheStart() throws SQLException {
    Gavel.Block<Transaction, Boolean, SQLException> ask = tx -> hasLimits(tx.join("bank_a", a));
    for (ExtendedOptions base : List.of(options(), readOnly())) {
      assertTrue(gavel.transaction(base.withTimeout(Duration.ofMinutes(2)), ask));
      assertTrue(gavel.transaction(base.withIdempotencyKey(UUID.randomUUID().toString()), ask));
      assertTrue(gavel.transaction(base.withGlobalLevel(GlobalLevel.READ_COMMITTED), ask));
      assertEquals(true, gavel.locked(
          entry, Duration.ofMinutes(2), Duration.ZERO, lock -> gavel.transaction(base, ask)));
      try (Gavel twoPhases = Gavel.configure().plainCommit(false).build()) {
        assertTrue(twoPhases.transaction(base, ask));
      }
    }
    try (Transaction caller = gavel.begin(options())) {
      caller.beginCall("service");
      Part part = new Part(List.of(caller.id()), List.of(), votes -> {});
      try (Transaction callee = gavel.begin(options(), part)) {
        assertTrue(ask.run(callee));
      }
    }
  }

  @Test
  void limitsReturnAfterASavepoint() throws SQLException {
    Connection driver = keepDriver();
    for (boolean hasFailed : List.of(false, true)) {
      gavel.transaction(options(), tx -> {
        Connection first = tx.join("bank_a", a);
        write(first, entry);
        Savepoint savepoint = first.setSavepoint();
        if (hasFailed) {
          assertThrows(SQLException.class, () -> query(first, "SELECT 1/0"));
        }
        write(tx.join("bank_b", b), entry);
        first.rollback(savepoint);
        assertTrue(hasLimits(driver));
        return null;
      });
      assertEquals("ab", where(entry));
    }
  }

  /** The driver's wait for the end of a COPY ignores a closed connection, but not an interrupt. */
  @Test
  void secondDatabaseJoinsDuringACopy() throws SQLException {
    assertTimeoutPreemptively(Duration.ofSeconds(60), () -> gavel.transaction(options(), tx -> {
      write(tx.join("bank_a", a), entry);
      CopyOut rows = tx.join("bank_a", a).unwrap(BaseConnection.class).getCopyAPI()
          .copyOut("COPY (SELECT 1) TO STDOUT");
      while (rows.readFromCopy() != null) {
        write(tx.join("bank_b", b), entry);
      }
      return null;
    }));
    assertEquals("ab", where(entry));
  }

  /** The write reports no changed rows, so the replacement would pass as a reader. */
  @Test
  void replacedTransactionGetsNoMarker() throws SQLException {
    for (String end : List.of("commit", "rollback", "second")) {
      assertThrows(HeuristicException.class, () -> gavel.transaction(options(), tx -> {
        query(tx.join("bank_a", a), "INSERT INTO ledger VALUES ('" + entry + "') RETURNING 1");
        tx.join("bank_a", a).createStatement().execute("ROLLBACK AND CHAIN");
        if (end.equals("rollback")) {
          throw new SQLException("the block fails");
        }
        return end.equals("second") ? write(tx.join("bank_b", b), entry) : 0;
      }), end);
      assertEquals("", where(entry), end);
    }
  }

  @Test
  void modesApplyWithEachSettingOfTheDriver() throws SQLException {
    List<Step> starts = List.of(c -> {}, c -> c.createStatement().execute("SELECT 1"),
        c -> c.createStatement().execute("SET LOCAL work_mem = 999"),
        c -> c.getMetaData().getSchemas(), c -> c.unwrap(BaseConnection.class));
    for (String setting : List.of("readOnlyMode=transaction", "readOnlyMode=ignore",
        "readOnlyMode=always", "prepareThreshold=-1", "autosave=always",
        "preferQueryMode=simple")) {
      try (HikariDataSource pool = DriverChecks.newPool(A + "&" + setting)) {
        for (Step start : starts) {
          Gavel.Block<Transaction, Integer, SQLException> transfer = tx -> {
            start.run(tx.join("bank_a", pool));
            return write(tx.join("bank_a", pool), entry) + write(tx.join("bank_b", b), entry);
          };
          assertEquals("25006", assertThrows(SQLException.class, () -> gavel.transaction(
              readOnly(), tx -> {
                start.run(tx.join("bank_a", pool));
                return write(tx.join("bank_a", pool), entry);
              })).getSQLState(), setting);
          gavel.transaction(options(), transfer);
          assertEquals("ab", where(entry), setting);
        }
      }
    }
    for (ExtendedOptions base : List.of(options(), readOnly())) {
      assertEquals("serializable", gavel.transaction(
          base.withIsolation(Options.Isolation.SERIALIZABLE), tx -> query(tx.join("bank_a", a),
              "SELECT current_setting('transaction_isolation')").getString(1)));
    }
  }

  @Test
  void readerCanUseTwoDatabases() throws SQLException {
    assertEquals(3, (int) gavel.transaction(readOnly(), tx ->
        query(tx.join("bank_a", a), "SELECT 1").getInt(1)
        + query(tx.join("bank_b", b), "SELECT 2").getInt(1)));
  }
}
