import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.AbortedException;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.HeuristicException;
import io.github.gaveltx.Options;
import io.github.gaveltx.RefusedException;
import io.github.gaveltx.Transaction;
import io.github.gaveltx.jta.GavelJta;
import jakarta.transaction.HeuristicMixedException;
import jakarta.transaction.RollbackException;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;

/** Transactions at a database that has opted in with "gavel init markers". */
final class MarkerChecks {
  private static final String POSTGRES = Transfer.POSTGRES;
  private static final String DELEGATE = Transfer.DELEGATE;
  private static final Banks BANK = Transfer.BANK;
  private static final Gavel GAVEL = Banks.GAVEL;

  private final HikariDataSource pool = Banks.newPool(BANK.url);
  private final GavelJta jta = new GavelJta(GAVEL);

  @BeforeAll
  static void createProcedures() throws SQLException {
    for (String procedure : List.of("keeps() DO 1", "commits() COMMIT",
        "sleeps() SELECT SLEEP(600)", "switches() SET autocommit = 1")) {
      BANK.observe("CREATE PROCEDURE IF NOT EXISTS " + procedure);
    }
  }

  @AfterEach
  void closePool() {
    pool.close();
  }

  private static void runAll(Connection connection, String... texts) throws SQLException {
    for (String text : texts) {
      Banks.run(connection, text);
    }
  }

  /** Begins a transaction of JTA, and credits the delegate. */
  private Connection beginInFramework(Transfer transfer) throws Exception {
    jta.begin();
    Connection connection = jta.dataSource(DELEGATE, pool).getConnection();
    transfer.credit(connection);
    return connection;
  }

  private void joinPostgres(Transfer transfer) throws SQLException {
    transfer.credit(jta.dataSource(POSTGRES, Transfer.POSTGRES_POOL).getConnection());
  }

  @Test
  void transfersNeedNoXa() throws Exception {
    Transfer transfer = new Transfer();
    for (Options options : List.of(Options.over(), Options.over(POSTGRES, DELEGATE))) {
      for (List<String> order : List.of(List.of(POSTGRES, DELEGATE), List.of(DELEGATE, POSTGRES))) {
        for (boolean commits : List.of(true, false)) {
          try (Transaction tx = GAVEL.begin(options)) {
            for (String resource : order) {
              transfer.credit(tx, resource, resource == DELEGATE ? pool : Transfer.POSTGRES_POOL);
            }
            if (commits) {
              tx.commit();
            }
          }
        }
      }
    }
    GAVEL.transaction(Options.over().withReadOnly(true), tx -> tx.join(DELEGATE, pool));
    transfer.expect(4, 4, "the transfers");
    assertEquals(0, Transfer.count(pool, "xa_start"));
    assertEquals(9, Transfer.count(pool, "savepoint"), "one session has served all transactions");
  }

  @Test
  void keyNeedsAMarker() throws Exception {
    Transfer transfer = new Transfer();
    for (int i = 0; i < 2; i++) {
      GAVEL.transaction(Options.over().withIdempotencyKey(transfer.account),
          tx -> transfer.credit(tx, DELEGATE, pool));
    }
    transfer.expect(0, 1, "two runs with one key");
    assertEquals(0, Transfer.count(pool, "xa_start"));
  }

  @Test
  void loneTransactionCallsNoCoordinator() throws Exception {
    Transfer transfer = new Transfer();
    try (Gateway gateway = new Gateway()) {
      transfer.runAlone(gateway.gavel, pool, connection -> runAll(connection, "SET @a = 1",
          "CALL keeps()", "CREATE TEMPORARY TABLE own (n INT)", "DROP TEMPORARY TABLE own"));
      assertEquals(List.of(), gateway.requests);
    }
    transfer.expect(0, 1, "one database");
  }

  @Test
  void loneFrameworkBehavesAsWithoutGavel() throws Exception {
    Transfer transfer = new Transfer();
    Connection connection = beginInFramework(transfer);
    assertDoesNotThrow(() -> runAll(connection, "CREATE OR REPLACE VIEW one AS SELECT 1",
        "LOCK TABLES ledger READ", "UNLOCK TABLES", "USE " + DELEGATE));
    assertThrows(SQLException.class, () -> Banks.run(connection, "SELECT missing"));
    assertEquals("Error", Banks.run(connection, "SHOW WARNINGS"));
    transfer.credit(connection);
    jta.commit();
    transfer.expect(0, 2, "DDL in a lone transaction");
    assertEquals(0, Transfer.count(pool, "release_savepoint"));
  }

  @Test
  void ownBlockRefusesWhatCommits() throws Exception {
    Transfer transfer = new Transfer();
    for (String text : List.of("COMMIT", "/* a */ begin", "TRUNCATE ledger", "SET autocommit = 1",
        "LOCK TABLES ledger READ", "CREATE OR REPLACE VIEW one AS SELECT 1", "DO 1; COMMIT",
        "DO 1; SET autocommit = 1; SET autocommit = 0")) {
      assertThrows(AbortedException.class,
          () -> transfer.runAlone(GAVEL, pool, connection -> Banks.run(connection, text)), text);
      transfer.expect(0, 0, text);
    }
  }

  @Test
  void frameworkRefusesAfterTheSecondJoin() throws Exception {
    Transfer transfer = new Transfer();
    Connection connection = beginInFramework(transfer);
    try {
      joinPostgres(transfer);
      assertThrows(AbortedException.class, () -> Banks.run(connection, "TRUNCATE ledger"));
    } finally {
      assertThrows(RollbackException.class, jta::commit);
    }
    transfer.expect(0, 0, "a refused statement");
  }

  @Test
  void commitBeforeTheSecondJoinIsReported() throws Exception {
    Transfer transfer = new Transfer();
    Connection connection = beginInFramework(transfer);
    Banks.run(connection, "CREATE OR REPLACE VIEW one AS SELECT 1");
    // The error would explain the loss of the guard, if no statement could have committed.
    assertThrows(SQLException.class, () -> Banks.run(connection, "SELECT refuse('40001')"));
    joinPostgres(transfer);
    assertThrows(HeuristicMixedException.class, jta::commit);
    transfer.expect(0, 1, "DDL before the second join");
  }

  @Test
  void hiddenCommitIsReported() throws Exception {
    List<Transfer.Work> commits = List.of(c -> Banks.run(c, "CALL commits()"),
        c -> Banks.run(c, "CALL switches()"), c -> Banks.run(c, "DO 1; CALL commits()"),
        c -> Banks.run(c, "DO 1; CALL switches(); SET autocommit = 0"),
        c -> c.unwrap(findDriverType()).commit(), c -> {
          runAll(c, "CALL keeps()", "DO 1");
          c.unwrap(findDriverType()).setAutoCommit(true);
          Banks.run(c, "SELECT refuse('40001')"); // The conflict would explain the lost guard.
        }, c -> {
          runAll(c, "CALL keeps()", "DO 1");
          c.unwrap(findDriverType()).commit();
        });
    for (Transfer.Work commit : commits) {
      String context = "commit " + commits.indexOf(commit);
      Transfer transfer = new Transfer();
      assertThrows(HeuristicException.class, () -> transfer.run(GAVEL, pool, commit), context);
      assertThrows(HeuristicException.class, () -> transfer.runAlone(GAVEL, pool, commit), context);
      assertThrows(HeuristicException.class, () -> transfer.run(GAVEL, pool, connection -> {
        commit.run(connection);
        throw new SQLException("the block fails");
      }), context);
      transfer.expect(0, 3, context);
    }
    Transfer transfer = new Transfer();
    assertThrows(HeuristicException.class, () -> transfer.run(GAVEL, pool, connection -> {
      Banks.run(connection, "CALL switches()");
      transfer.credit(connection);
    }));
    transfer.expect(0, 1, "a statement after SET autocommit = 1");
  }

  private static Class<? extends Connection> findDriverType() {
    try (Connection connection = DriverManager.getConnection(BANK.url)) {
      return connection.getClass();
    } catch (SQLException e) {
      throw new IllegalStateException(e);
    }
  }

  @Test
  void commitBeforeALostSessionIsReported() throws Exception {
    Transfer transfer = new Transfer();
    assertThrows(HeuristicException.class, () -> transfer.run(GAVEL, pool, connection -> {
      Banks.run(connection, "CALL commits()");
      BANK.killSession(Banks.readSession(connection));
    }));
    transfer.expect(0, 1, "a lost session");
  }

  @Test
  void harmlessProcedureRollsBackCleanly() throws Exception {
    Transfer transfer = new Transfer();
    SQLException conflict = assertThrows(SQLException.class, () -> transfer.run(GAVEL, pool,
        connection -> runAll(connection, "CALL keeps()", "DO 'a; b'", "SELECT refuse('40001')")));
    assertTrue(Gavel.isRetryable(conflict), conflict.toString());
    assertThrows(AbortedException.class, () -> GAVEL.transaction(
        Options.over().withTimeout(Duration.ofSeconds(2)), tx -> {
          // A call beside a savepoint is not watched, so only the guard can prove the rollback.
          runAll(transfer.credit(tx, DELEGATE, pool), "CALL keeps(); SAVEPOINT s", "ROLLBACK TO s",
              "CALL sleeps()");
          return null;
        }));
    transfer.run(GAVEL, pool, connection -> Banks.run(connection, "CALL keeps()"));
    transfer.expect(1, 1, "a procedure that does not commit");
  }

  @Test
  void errorBeforeTheFirstTableIsHarmless() throws Exception {
    Transfer transfer = new Transfer();
    assertDoesNotThrow(() -> GAVEL.transaction(Options.over(), tx -> {
      assertThrows(SQLException.class, () -> Banks.run(tx.join(DELEGATE, pool), "not SQL"));
      return transfer.credit(tx, DELEGATE, pool);
    }));
    transfer.expect(0, 1, "a caught error");
  }

  @Test
  void staleAutoCommitFlagCommitsNothing() throws Exception {
    Transfer transfer = new Transfer();
    pool.setJdbcUrl(BANK.url + "&useLocalSessionState=true&useLocalTransactionState=true");
    pool.setAutoCommit(false);
    transfer.run(GAVEL, pool);
    try (Connection connection = pool.getConnection()) {
      Banks.run(connection, "SET autocommit = 1");
    }
    assertThrows(SQLException.class,
        () -> transfer.runAlone(GAVEL, pool, connection -> Banks.run(connection, "not SQL")));
    transfer.expect(1, 1, "a rollback after SET autocommit = 1");
  }

  @Test
  void openTransactionCannotJoin() throws Exception {
    Transfer transfer = new Transfer();
    try (Connection own = DriverManager.getConnection(BANK.url)) {
      GAVEL.transaction(Options.over(), tx -> tx.join(DELEGATE, own));
      own.setAutoCommit(false);
      transfer.credit(own);
      assertThrows(RefusedException.class,
          () -> GAVEL.transaction(Options.over(), tx -> tx.join(DELEGATE, own)));
      own.commit();
    }
    transfer.expect(0, 1, "the work before the join");
  }

  @Test
  void secondDatabaseJoinsWhileAResultStreams() throws Exception {
    Transfer transfer = new Transfer();
    assertDoesNotThrow(() -> GAVEL.transaction(Options.over(), tx -> {
      try (Statement statement = transfer.credit(tx, DELEGATE, pool).createStatement()) {
        statement.setFetchSize(BANK.url.startsWith("jdbc:mysql") ? Integer.MIN_VALUE : 1);
        ResultSet rows = statement.executeQuery("SELECT 1 UNION SELECT 2");
        transfer.credit(tx, POSTGRES, Transfer.POSTGRES_POOL);
        return rows.next();
      }
    }));
    transfer.expect(1, 1, "a join during a stream");
  }

  @Test
  void coordinatorWithoutGrantGetsXa() throws Exception {
    Transfer transfer = new Transfer();
    try (Gateway gateway = new Gateway()) {
      gateway.edit = (request, response) -> response.replace("mayDelegate", "unknown");
      AbortedException refusal =
          assertThrows(AbortedException.class, () -> transfer.run(gateway.gavel, pool));
      assertEquals("40001", refusal.getSQLState());
      assertDoesNotThrow(() -> transfer.run(gateway.gavel, pool));
      assertFalse(gateway.requests.toString().contains("delegate"));
      gateway.edit = (request, response) -> response;
      transfer.run(gateway.gavel, pool); // Its Begin shows that the coordinator can grant.
      int before = Transfer.count(pool, "xa_start");
      transfer.run(gateway.gavel, pool);
      assertEquals(before, Transfer.count(pool, "xa_start"));
    }
    transfer.expect(3, 3, "the fallback");
  }

  @Test
  void readOnlyResourceLosesNoWrite() throws Exception {
    Transfer transfer = new Transfer();
    try (Gateway gateway = new Gateway()) {
      gateway.edit = (request, response) ->
          response.replace("mayDelegate", "unknown")
              .replaceAll("\"resource\": *\"" + DELEGATE + "\"", "\"readOnly\": true, $0");
      // The first transfer begins without XA, and without READ ONLY.
      for (String state : List.of("40001", "25006")) {
        assertEquals(state, assertThrows(SQLException.class,
            () -> transfer.run(gateway.gavel, pool)).getSQLState());
      }
      gateway.gavel.transaction(Options.over(), tx -> {
        Banks.run(tx.join(DELEGATE, pool), "SELECT * FROM ledger");
        return transfer.credit(tx, POSTGRES, Transfer.POSTGRES_POOL);
      });
    }
    transfer.expect(1, 0, "a read-only resource");
  }

  @Test
  void grantForAnotherServerIsRefused() throws Exception {
    Transfer transfer = new Transfer();
    try (Gateway gateway = new Gateway()) {
      gateway.edit = (request, response) ->
          response.contains("\"grant\"") ? response.replace("\"system\"", "\"other\"") : response;
      assertThrows(AbortedException.class, () -> transfer.run(gateway.gavel, pool));
      assertTrue(gateway.requests.toString().contains("VOTE_NO"));
    }
    transfer.expect(0, 0, "a grant for another server");
  }

  @Test
  void rollbackAfterTheMarkerIsHeuristic() throws Exception {
    Transfer transfer = new Transfer();
    try (Gateway gateway = new Gateway()) {
      gateway.edit =
          (request, response) -> request.contains("COMMITTED") ? Gateway.ROLLED_BACK : response;
      assertInstanceOf(HeuristicException.class,
          assertThrows(SQLException.class, () -> transfer.run(gateway.gavel, pool)));
    }
    transfer.expect(1, 1, "a committed marker");
  }
}
