package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.AbortedException;
import io.github.gaveltx.CommittedException;
import io.github.gaveltx.Executed;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.GlobalIsolation;
import io.github.gaveltx.HeuristicException;
import io.github.gaveltx.Message;
import io.github.gaveltx.Options;
import io.github.gaveltx.RefusedException;
import io.github.gaveltx.Request;
import io.github.gaveltx.SqlStatement;
import io.github.gaveltx.Transaction;
import java.io.StringReader;
import java.math.BigDecimal;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.sql.Types;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Test;
import org.postgresql.PGConnection;
import org.postgresql.core.BaseConnection;
import org.postgresql.core.TransactionState;

/** Ordinary mistakes with the client. */
final class ClientChecks extends Checks {
  private static final Options BOTH = Options.over("bank_a", "bank_b");
  private static final Options REPEATABLE = BOTH.withIsolation(Options.Isolation.REPEATABLE_READ);
  private static final String LOCK = "LOCK TABLE ledger IN SHARE MODE";

  private final Gavel gavel = Gavel.connect();
  private final HikariDataSource poolA = pool(A);
  private final HikariDataSource poolB = pool(B);

  /** With one connection, a leak fails the next check. */
  private static HikariDataSource pool(String url) {
    HikariDataSource pool = new HikariDataSource();
    pool.setJdbcUrl(url);
    pool.setMaximumPoolSize(1);
    return pool;
  }

  @Test
  void retriesRefuseWorkBeforeJoin() throws SQLException {
    try (Connection raw = DriverManager.getConnection(A)) {
      raw.setAutoCommit(false);
      write(raw, entry);
      assertThrows(RefusedException.class,
          () -> gavel.transaction(BOTH.withRetries(1), tx -> tx.join("bank_a", raw)));
      assertEquals("", where(entry));
    }
  }

  @Test
  void blockThatHasCommittedIsNotRepeated() throws SQLException {
    assertThrows(CommittedException.class, () -> gavel.transaction(BOTH.withRetries(1), tx -> {
      write(tx.join("bank_a", poolA), entry);
      tx.commit();
      throw new SQLException("a conflict elsewhere", "40001");
    }));
    assertEquals("a", where(entry));
  }

  @Test
  void workBeforeJoinBelongsToTheTransaction() throws SQLException {
    try (Connection raw = DriverManager.getConnection(A)) {
      raw.setAutoCommit(false);
      write(raw, entry);
      gavel.transaction(BOTH, tx -> tx.join("bank_a", raw));
      assertEquals("a", where(entry));
      assertFalse(raw.getAutoCommit());
    }
  }

  /** Commits a row, and returns a query that fails unless it sees the row. */
  private String insert() throws SQLException {
    String row = UUID.randomUUID().toString();
    try (Connection other = DriverManager.getConnection(A)) {
      write(other, row);
    }
    return "SELECT 1 / count(*) FROM ledger WHERE transfer = '" + row + "'";
  }

  @Test
  void lockComesBeforeTheSnapshotInABatch() throws SQLException {
    gavel.transaction(REPEATABLE, tx -> {
      Statement statement = tx.join("bank_a", poolA).createStatement();
      String query = insert();
      statement.addBatch("SELECT 1");
      statement.clearBatch();
      statement.addBatch("SET LOCAL a.b = 1 -- first");
      statement.addBatch(LOCK);
      statement.addBatch("DELETE FROM ledger WHERE false");
      statement.executeBatch();
      return statement.execute(query);
    });
  }

  @Test
  void lockComesBeforeTheSnapshotInAPreparedStatement() throws SQLException {
    gavel.transaction(REPEATABLE, tx -> {
      Connection a = tx.join("bank_a", poolA);
      PreparedStatement statement =
          a.prepareStatement("SET LOCAL a.b = '?'; " + LOCK + "; " + insert() + " AND ?");
      statement.setBoolean(1, true);
      return statement.execute();
    });
  }

  @Test
  void lockComesBeforeTheSnapshotWithOptionsOfTheDriver() throws SQLException {
    for (String option : List.of("prepareThreshold=-1", "autosave=always&cleanupSavepoints=true")) {
      try (HikariDataSource pool = pool(A + "&" + option)) {
        gavel.transaction(REPEATABLE, tx -> {
          Statement statement = tx.join("bank_a", pool).createStatement();
          String query = insert();
          statement.execute(LOCK);
          return statement.execute(query);
        });
      }
    }
  }

  @Test
  void poolThatLeavesATransactionOpenIsNamed() throws SQLException {
    for (Options options : List.of(BOTH.withRetries(1), REPEATABLE)) {
      try (HikariDataSource pool = pool(A)) {
        pool.setAutoCommit(false);
        pool.setConnectionInitSql("SELECT 1");
        RefusedException e = assertThrows(RefusedException.class,
            () -> gavel.transaction(options, tx -> tx.join("bank_a", pool)));
        assertTrue(e.getMessage().contains("autocommit on"), e.getMessage());
      }
    }
  }

  @Test
  void lockOnTheRawConnectionIsNotSilent() throws SQLException {
    try (Connection raw = DriverManager.getConnection(A)) {
      AbortedException e = assertThrows(AbortedException.class,
          () -> gavel.transaction(REPEATABLE, tx -> {
            tx.join("bank_a", raw);
            return raw.createStatement().execute(LOCK);
          }));
      assertTrue(e.getMessage().contains("that join returns"), e.getMessage());
    }
  }

  @Test
  void lockKeepsTheWorkOnTheRawConnection() throws SQLException {
    try (Connection raw = DriverManager.getConnection(A)) {
      gavel.transaction(REPEATABLE, tx -> {
        Connection a = tx.join("bank_a", raw);
        write(raw, entry);
        return a.createStatement().execute(LOCK);
      });
    }
    assertEquals("a", where(entry));
  }

  @Test
  void openTransactionLocksBeforeJoin() throws SQLException {
    try (Connection raw = DriverManager.getConnection(A)) {
      raw.setAutoCommit(false);
      String level = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ";
      for (String[] texts : new String[][] {{"SET LOCAL a.b = 1", level}, {level, LOCK}}) {
        raw.createStatement().execute(texts[0]);
        AbortedException e = assertThrows(AbortedException.class, () -> gavel.transaction(BOTH,
            tx -> tx.join("bank_a", raw).createStatement().execute(texts[1])));
        assertTrue(e.getMessage().contains("before join"), e.getMessage());
      }
      raw.createStatement().execute(level + "; " + LOCK);
      gavel.transaction(BOTH, tx -> write(tx.join("bank_a", raw), entry));
    }
    assertEquals("a", where(entry));
  }

  @Test
  void firstStatementCarriesTheOpeningAndCanRunAgain() throws SQLException {
    BaseConnection driverOfA;
    try (Connection only = poolA.getConnection()) {
      driverOfA = only.unwrap(BaseConnection.class);
    }
    for (int run = 0; run < 8; run++) { // The driver prepares a text at its fifth use.
      gavel.transaction(BOTH, tx -> {
        PreparedStatement query = tx.join("bank_a", poolA)
            .prepareStatement("SELECT ?::int, ?::text, current_setting('gavel.branch') -- end");
        query.setInt(1, 7);
        query.setNull(2, Types.OTHER);
        assertEquals(TransactionState.IDLE, driverOfA.getTransactionState());
        ResultSet first = query.executeQuery();
        assertTrue(first.next() && first.getInt(1) == 7 && !first.getString(3).isEmpty());
        assertSame(query, first.getStatement());
        ResultSet second = query.executeQuery();
        assertTrue(first.isClosed() && second.next() && second.getInt(1) == 7);
        return null;
      });
    }
  }

  @Test
  void firstStatementReportsItsOwnResults() throws SQLException {
    gavel.transaction(BOTH, tx -> {
      String text = "INSERT INTO ledger VALUES (?)";
      PreparedStatement insert = tx.join("bank_a", poolA).prepareStatement(text);
      insert.setString(1, entry);
      assertFalse(insert.execute());
      assertEquals(1, insert.getUpdateCount());
      assertFalse(insert.getMoreResults());
      assertEquals(-1, insert.getUpdateCount());

      PreparedStatement unset = tx.join("bank_b", poolB).prepareStatement(text);
      String message = assertThrows(SQLException.class, unset::executeUpdate).getMessage();
      assertTrue(message.contains("parameter 1"), message);
      unset.setString(1, entry);
      return unset.executeUpdate();
    });
    assertEquals("ab", where(entry));
  }

  @Test
  void lateTagTravelsWithTheNextStatement() throws SQLException {
    String text = "SELECT ? || count(*) FROM pg_locks "
        + "WHERE locktype = 'advisory' AND objsubid = 2 AND pid = pg_backend_pid()";
    for (String way : List.of("recorded", "unset", "stream")) {
      try (HikariDataSource fresh = pool(A); Transaction tx = gavel.begin(Options.over());
          PreparedStatement query = tx.join("bank_a", fresh).prepareStatement(text)) {
        write(query.getConnection(), entry);
        write(tx.join("bank_b", poolB), entry);
        if (way.equals("unset")) {
          String message = assertThrows(SQLException.class, query::executeQuery).getMessage();
          assertTrue(message.contains("parameter 1"), message);
        }
        query.setString(1, way.equals("stream") ? "stale" : way);
        if (way.equals("stream")) {
          query.setCharacterStream(1, new StringReader(way));
        }
        ResultSet row = query.executeQuery();
        row.next();
        assertEquals(way + 1, row.getString(1));
        tx.commit();
      }
      assertEquals("ab", where(entry));
    }
  }

  @Test
  void unwrapBeforeTheFirstStatementCannotCommit() throws SQLException {
    assertThrows(HeuristicException.class, () -> gavel.transaction(BOTH, tx -> {
      Connection raw = tx.join("bank_a", poolA).unwrap(BaseConnection.class);
      write(raw, entry);
      return assertThrows(SQLException.class, raw::commit);
    }));
    assertEquals("", where(entry));
  }

  @Test
  void executeReturnsTypedValues() throws SQLException {
    Executed.Result result = gavel.execute(Request.of(SqlStatement.at("bank_a",
        "SELECT $1::int8, $2::bool, $3::text, $4::text, $5::numeric, $6::interval::text, $7::bytea",
        Long.MIN_VALUE, false, "", null, new BigDecimal("1.50"), Duration.ofSeconds(90),
        new byte[] {-1}).expectRows(1))).results().get(0);
    List<Object> row = result.rows().get(0);
    assertEquals(Arrays.asList(Long.MIN_VALUE, false, "", null, "1.50", "00:01:30"),
        row.subList(0, 6));
    assertEquals(-1, ((byte[]) row.get(6))[0]);
  }

  @Test
  void pingFindsTheOnlyCoordinatorInCharge() throws SQLException {
    gavel.ping();
    List<String> refusals = new ArrayList<>();
    for (String url : System.getenv("GAVEL_URL").split(",")) {
      try {
        Gavel.configure().address(url).build().ping();
      } catch (RefusedException e) {
        refusals.add(e.reason());
      }
    }
    assertEquals(List.of("STANDBY"), refusals);
  }

  @Test
  void testModeNeedsNoCoordinator() throws SQLException {
    assertEquals("", Gavel.configure().testMode(true).build().transaction(BOTH, tx -> {
      write(tx.join("bank_a", poolA), entry);
      write(tx.join("bank_b", poolB), entry);
      return tx.id();
    }));
    assertEquals("ab", where(entry));
  }

  @Test
  void secondJoinReturnsTheSameConnection() throws SQLException {
    gavel.transaction(BOTH, tx -> {
      try (Connection first = tx.join("bank_a", poolA)) {
        assertSame(first, tx.join("bank_a", poolA));
      }
      return write(tx.join("bank_a", poolA), entry) + write(tx.join("bank_b", poolB), entry);
    });
    assertEquals("ab", where(entry));
  }

  @Test
  void connectionOfAnotherTransactionIsRefusedAndUnharmed() throws SQLException {
    gavel.transaction(BOTH, tx -> {
      Connection a = tx.join("bank_a", poolA);
      try (Transaction other = gavel.begin(BOTH)) {
        assertThrows(RefusedException.class, () -> other.join("bank_a", a));
      }
      return write(a, entry);
    });
    assertEquals("a", where(entry));
  }

  @Test
  void noObjectLeadsToTheRawConnection() throws SQLException {
    try (Transaction tx = gavel.begin(BOTH)) {
      Connection a = tx.join("bank_a", poolA);
      assertSame(a, a.createStatement().executeQuery("SELECT 1").getStatement().getConnection());
      assertSame(a, a.getMetaData().getConnection());
      assertSame(a, a.unwrap(Connection.class));
      write(a, entry);
      assertThrows(AbortedException.class, () -> a.setAutoCommit(true));
    }
    assertEquals("", where(entry));
  }

  @Test
  void commitOnTheRawConnectionIsNotSilent() throws SQLException {
    try (Connection raw = DriverManager.getConnection(A)) {
      assertThrows(HeuristicException.class, () -> gavel.transaction(BOTH, tx -> {
        tx.join("bank_a", raw);
        raw.rollback();
        write(raw, entry);
        raw.commit();
        return write(tx.join("bank_b", poolB), entry);
      }));
    }
    assertEquals("a", where(entry));
  }

  @Test
  void connectionClosedBeforeTheCommitAborts() throws SQLException {
    assertThrows(AbortedException.class, () -> gavel.transaction(BOTH, tx -> {
      try (Connection raw = poolA.getConnection()) {
        write(tx.join("bank_a", raw), entry);
      }
      return write(tx.join("bank_b", poolB), entry);
    }));
    assertEquals("", where(entry));
  }

  @Test
  void exhaustedPoolFailsTheTransaction() throws SQLException {
    HikariDataSource small = pool(B);
    small.setConnectionTimeout(2000);
    try (small; Connection taken = small.getConnection()) {
      assertFalse(taken.isClosed());
      assertThrows(AbortedException.class, () -> gavel.transaction(BOTH, tx -> {
        write(tx.join("bank_a", poolA), entry);
        return assertThrows(SQLException.class, () -> tx.join("bank_b", small));
      }));
    }
    assertEquals("", where(entry));
  }

  @Test
  void interruptHidesNoOutcome() throws SQLException {
    gavel.transaction(BOTH, tx -> {
      write(tx.join("bank_a", poolA), entry);
      write(tx.join("bank_b", poolB), entry);
      Thread.currentThread().interrupt();
      return null;
    });
    assertTrue(Thread.interrupted());
    assertEquals("ab", where(entry));
  }

  @Test
  void rollbackEndsTheStatementOfAnotherThread() throws Exception {
    FutureTask<Boolean> forgotten;
    try (Transaction tx = gavel.begin(BOTH.withTimeout(Duration.ofHours(1)))) {
      Statement statement = tx.join("bank_a", poolA).createStatement();
      forgotten = new FutureTask<>(() -> statement.execute("SELECT pg_sleep(3600) -- " + entry));
      new Thread(forgotten).start();
      awaitRunning();
    }
    assertThrows(ExecutionException.class, forgotten::get);
  }

  private void awaitRunning() throws SQLException {
    try (Connection look = DriverManager.getConnection(A); Statement s = look.createStatement()) {
      while (!s.executeQuery("SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep' "
          + "AND query LIKE '%" + entry + "'").next()) {
        Thread.yield();
      }
    }
  }

  @Test
  void timeoutAtAnyMomentIsAtomic() throws SQLException {
    StringBuilder committed = new StringBuilder();
    for (int millis = 1; millis < 100; millis += 3) {
      String name = entry + "/" + millis;
      try {
        gavel.transaction(BOTH.withTimeout(Duration.ofMillis(millis)),
            tx -> write(tx.join("bank_a", poolA), name) + write(tx.join("bank_b", poolB), name));
      } catch (AbortedException | RefusedException tooLate) {
        continue;
      }
      committed.append(name).append(' ');
    }
    for (HikariDataSource pool : List.of(poolA, poolB)) {
      try (Connection connection = pool.getConnection()) {
        ResultSet rows = connection.createStatement().executeQuery("SELECT coalesce(string_agg("
            + "transfer || ' ', '' ORDER BY split_part(transfer, '/', 2)::int), '') FROM ledger "
            + "WHERE transfer LIKE '" + entry + "/%'");
        assertTrue(rows.next());
        assertEquals(committed.toString(), rows.getString(1));
      }
    }
  }

  @Test
  void timeoutEndsAFetch() {
    AbortedException e = assertThrows(AbortedException.class,
        () -> gavel.transaction(BOTH.withTimeout(Duration.ofSeconds(1)), tx -> {
          Statement statement = tx.join("bank_a", poolA).createStatement();
          statement.setFetchSize(1);
          ResultSet rows =
              statement.executeQuery("SELECT pg_sleep(n) FROM unnest('{0,3600}'::int[]) n");
          return rows.next() && rows.next();
        }));
    assertTrue(e.isTimeout());
  }

  @Test
  void closeAllRollsBack() throws SQLException {
    assertThrows(AbortedException.class, () -> gavel.transaction(BOTH, tx -> {
      Connection a = tx.join("bank_a", poolA);
      write(a, entry);
      return a.createStatement().execute("CLOSE ALL");
    }));
    assertEquals("", where(entry));
  }

  @Test
  void ignoredConflictIsStillRetryable() {
    AbortedException e = assertThrows(AbortedException.class, () -> gavel.transaction(BOTH, tx -> {
      Statement statement = tx.join("bank_a", poolA).createStatement();
      return assertThrows(SQLException.class, () -> statement.execute("SELECT refuse('40001')"));
    }));
    assertTrue(e.isRetryable());
  }

  @Test
  void globalIsolationRefusesUnwrap() throws SQLException {
    gavel.transaction(BOTH.withGlobalIsolation(GlobalIsolation.READ_COMMITTED), tx -> {
      Connection a = tx.join("bank_a", poolA);
      return assertThrows(RefusedException.class, () -> a.unwrap(PGConnection.class));
    });
  }

  @Test
  void readOnlyTransactionHasGlobalIsolation() throws SQLException {
    Options reading = BOTH.withReadOnly(true).withGlobalIsolation(GlobalIsolation.READ_COMMITTED);
    gavel.await(gavel.transaction(reading, tx -> {
      tx.join("bank_a", poolA).createStatement().execute("SELECT 1");
      tx.join("bank_b", poolB).createStatement().execute("SELECT 1");
      return tx.id();
    }));
    SQLException refused = assertThrows(SQLException.class,
        () -> gavel.transaction(reading, tx -> write(tx.join("bank_a", poolA), entry)));
    assertEquals("25006", refused.getSQLState());
  }

  @Test
  void awaitTellsTheOutcome() throws SQLException {
    gavel.await(gavel.transaction(BOTH, tx -> {
      write(tx.join("bank_a", poolA), entry);
      return tx.id();
    }));
    assertEquals("a", where(entry));
    Transaction tx = gavel.begin(BOTH);
    assertThrows(RefusedException.class,
        () -> tx.publish("bank_a", new Message("t", "", new byte[0])));
    tx.close();
    assertThrows(AbortedException.class, () -> gavel.await(tx.id()));
    assertThrows(RefusedException.class, tx::commit);
  }

  @Test
  void lockNameMayHaveAnyText() throws SQLException {
    String name = "it's \\ {fn x} ?; " + entry;
    gavel.locked(name, Duration.ofSeconds(30), Duration.ZERO, lock -> {
      assertThrows(RefusedException.class,
          () -> gavel.locked(name, Duration.ofSeconds(30), Duration.ZERO, again -> null));
      return gavel.transaction(BOTH, tx -> write(tx.join("bank_a", poolA), entry));
    });
    assertEquals("a", where(entry));
  }
}
