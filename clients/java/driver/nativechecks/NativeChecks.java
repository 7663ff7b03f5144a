import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.AbortedException;
import io.github.gaveltx.ExtendedOptions;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;
import io.github.gaveltx.Part;
import io.github.gaveltx.ServiceCall;
import io.github.gaveltx.Transaction;
import io.github.gaveltx.jta.GavelJta;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Random;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.springframework.jdbc.core.JdbcTemplate;

/** Compares the client with plain JDBC, at the databases JDBC_A and JDBC_B. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
final class NativeChecks {
  private static final int PROGRAMS = 300;

  private final List<DataSource> pools =
      Stream.of("JDBC_A", "JDBC_B").<DataSource>map(NativeChecks::newPool).toList();

  private static HikariDataSource newPool(String variable) {
    HikariDataSource pool = new HikariDataSource();
    pool.setJdbcUrl(System.getenv(variable));
    pool.setMaximumPoolSize(1);
    return pool;
  }

  private static GavelJta newManager(String variable) {
    return new GavelJta(
        Gavel.configure().address(System.getenv(variable).split(",")).build());
  }

  @Test
  void programsBehaveAsOnPlainJdbc() throws Exception {
    comparePrograms(newManager("GAVEL_URL"), 2);
  }

  @Test
  void programsBehaveAsOnPlainJdbcWithoutCoordinator() throws Exception {
    comparePrograms(newManager("DEAD_URL"), 1);
  }

  /** The branch outlasts the coordinator's transaction that has named it, but only alone. */
  @Test
  void oneDatabaseOutlastsADeferredTimeout() throws Exception {
    runAtEach("CREATE TABLE patient (id INT PRIMARY KEY)");
    var options = ExtendedOptions.of(Options.over()).withDeferredTimeout(Duration.ofSeconds(2));
    List<String> banks = List.of("bank_a", "bank_b");
    List<JdbcTemplate> servers = pools.stream().map(JdbcTemplate::new).toList();
    // MariaDB with a binary log always takes two phases.
    int mysql = servers.get(0).queryForObject("SELECT VERSION() LIKE '%MariaDB%'", Integer.class);
    int other = 1 - mysql;
    String insert = "INSERT INTO patient VALUES (1)";
    try (Gavel gavel = Gavel.connect()) {
      Gavel.Block<Boolean, Boolean, SQLException> run = alone -> gavel.transaction(options, tx -> {
        Connection first = tx.join(banks.get(mysql), pools.get(mysql));
        first.createStatement().execute(insert);
        first.createStatement().execute("DO SLEEP(4)");
        return alone
            || tx.join(banks.get(other), pools.get(other)).createStatement().execute(insert);
      });
      assertThrows(AbortedException.class, () -> run.run(false));
      run.run(true);
    }
    assertEquals(1, servers.get(mysql).update("DELETE FROM patient"));
    assertEquals(0, servers.get(other).update("DELETE FROM patient"));
  }

  @Test
  void procedureCannotHideItsOwnTransaction() throws SQLException {
    runAtEach("CREATE PROCEDURE hide(own INT) BEGIN DECLARE EXIT HANDLER FOR "
        + "SQLEXCEPTION BEGIN END; IF own THEN START TRANSACTION; END IF; END");
    List<String> banks = List.of("bank_a", "bank_b");
    try (Gavel gavel = Gavel.connect()) {
      for (List<Integer> used : List.of(List.of(0), List.of(1), List.of(0, 1), List.of(1, 0))) {
        Gavel.Block<String, Boolean, SQLException> call = sql -> gavel.transaction(Options.over(),
            tx -> {
              Connection last = null;
              for (int i : used) {
                last = tx.join(banks.get(i), pools.get(i));
              }
              if (sql.startsWith("EXECUTE")) {
                last.createStatement().execute("PREPARE hidden FROM 'CALL hide(1)'");
                return last.createStatement().execute(sql);
              }
              return last.prepareCall(sql).execute();
            });
        call.run("CALL hide(0)");
        for (String sql : List.of("CALL hide(1)", "{call hide(1)}", "EXECUTE hidden")) {
          String message = assertThrows(AbortedException.class, () -> call.run(sql)).getMessage();
          assertTrue(message.contains("stored procedure"), message);
        }
      }
    }
  }

  @Test
  void secondDatabaseJoinsWhileAResultStreams() throws Exception {
    GavelJta jta = newManager("GAVEL_URL");
    jta.begin();
    try (Statement b = jta.dataSource("bank_b", pools.get(1)).getConnection().createStatement()) {
      b.setFetchSize(System.getenv("JDBC_B").startsWith("jdbc:mysql") ? Integer.MIN_VALUE : 1);
      ResultSet rows = b.executeQuery("SELECT 1 UNION SELECT 2");
      Connection a = jta.dataSource("bank_a", pools.get(0)).getConnection();
      assertTrue(rows.next());
      assertEquals("[1]", run(a, "SELECT " + rows.getInt(1)));
    } finally {
      jta.commit();
    }
  }

  @Test
  void serviceKeepsItsOwnConnectionAfterASlowCaller() throws Exception {
    try (Connection own = DriverManager.getConnection(System.getenv("JDBC_A"))) {
      callService(Gavel.connect(), tx -> tx.join("bank_a", own), "slow", () -> Thread.sleep(1100));
      assertEquals("[slow]", run(own, "SELECT * FROM ledger WHERE transfer = 'slow'"));
    }
  }

  @Test
  void serviceMayCloseItsConnectionAfterTheResponse() throws Exception {
    Connection own = DriverManager.getConnection(System.getenv("JDBC_A"));
    callService(Gavel.connect(), tx -> tx.join("bank_a", own), "closed", own);
    assertEquals("[closed]", runAtEach("SELECT * FROM ledger WHERE transfer = 'closed'").get(0));
  }

  /** A migration that waits for the service's branch stalls the pool in the same way. */
  @Test
  void poolOfUnknownSizeDetachesOnlyIfNoBranchWorks() throws Exception {
    for (int size : List.of(1, 2)) {
      Gavel gavel = Gavel.connect();
      try (HikariDataSource hikari = newPool("JDBC_A");
          Transaction working = gavel.begin(Options.over())) {
        hikari.setMaximumPoolSize(size);
        DataSource pool = (DataSource) Proxy.newProxyInstance(getClass().getClassLoader(),
            new Class<?>[] {DataSource.class}, (self, method, args) ->
                method.getName().equals("isWrapperFor") ? false : method.invoke(hikari, args));
        FutureTask<String> waiter = new FutureTask<>(() -> {
          try (Transaction tx = gavel.begin(Options.over())) {
            return run(tx.join("bank_a", pool), "SELECT 1");
          }
        });
        if (size == 2) {
          run(working.join("bank_a", pool), "SELECT 1");
        }
        callService(gavel, tx -> tx.join("bank_a", pool), "stalled " + size, () -> {
          new Thread(waiter).start();
          if (size == 2 && hikari.getJdbcUrl().startsWith("jdbc:mariadb")) {
            assertThrows(TimeoutException.class, () -> waiter.get(3, TimeUnit.SECONDS));
          } else {
            waiter.get();
          }
        });
        assertEquals("[1]", waiter.get());
      }
    }
  }

  private interface Joiner {
    Connection join(Transaction service) throws SQLException;
  }

  /** Commits an entry of the ledger in a called service. */
  private static void callService(
      Gavel gavel, Joiner joiner, String entry, AutoCloseable afterResponse) throws Exception {
    try (Transaction caller = gavel.begin(Options.over())) {
      ServiceCall call = caller.beginCall("service");
      CompletableFuture<String> votes = new CompletableFuture<>();
      Transaction service =
          gavel.begin(Options.over(), new Part(List.of(caller.id()), List.of(), votes::complete));
      run(joiner.join(service), "INSERT INTO ledger VALUES ('" + entry + "')");
      FutureTask<Void> commit = new FutureTask<>(() -> {
        service.commit();
        return null;
      });
      new Thread(commit).start();
      call.finish(200, List.of(votes.get(1, TimeUnit.MINUTES)));
      afterResponse.close();
      caller.commit();
      commit.get();
    }
  }

  private void comparePrograms(GavelJta jta, int maxDatabases) throws Exception {
    List<DataSource> managed =
        List.of(jta.dataSource("bank_a", pools.get(0)), jta.dataSource("bank_b", pools.get(1)));
    for (String table : List.of("plain", "managed")) {
      runAtEach("DROP TABLE IF EXISTS " + table);
      runAtEach(
          "CREATE TABLE " + table + " (id INT PRIMARY KEY, n TINYINT NOT NULL CHECK (n >= 0))");
    }
    Set<String> seen = new HashSet<>();
    for (int seed = 0; seed < PROGRAMS; seed++) {
      boolean commits = seed % 5 != 0;
      List<String> want;
      try (Connection a = pools.get(0).getConnection();
          Connection b = pools.get(1).getConnection()) {
        a.setAutoCommit(false);
        b.setAutoCommit(false);
        want = runProgram(seed, maxDatabases, "plain", List.of(a, b));
        run(a, commits ? "COMMIT" : "ROLLBACK");
        run(b, commits ? "COMMIT" : "ROLLBACK");
      }
      jta.begin();
      List<String> got = runProgram(seed, maxDatabases, "managed",
          List.of(managed.get(0).getConnection(), managed.get(1).getConnection()));
      if (commits) {
        jta.commit();
      } else {
        jta.rollback();
      }
      assertEquals(want, got, "the results of seed " + seed);
      assertEquals(runAtEach(select("plain")), runAtEach(select("managed")), "seed " + seed);
      seen.addAll(want);
    }
    for (int number : List.of(1048, 1054, 1062, 1064, 1264, 1305)) {
      assertTrue(seen.contains("error " + number), "no program had error " + number);
    }
  }

  /** Returns the result or the error number of each step. */
  private static List<String> runProgram(
      int seed, int maxDatabases, String table, List<Connection> connections) {
    // Consecutive seeds would start with similar numbers.
    Random random = new Random(seed * 0x9E37_79B9_7F4A_7C15L);
    int first = random.nextInt(2);
    int databases = 1 + random.nextInt(maxDatabases);
    List<List<Savepoint>> savepoints = List.of(new ArrayList<>(), new ArrayList<>());
    List<String> results = new ArrayList<>();
    for (int left = 1 + random.nextInt(20); left > 0; left--) {
      int at = (first + random.nextInt(databases)) % 2;
      try {
        results.add(runStep(random, table, connections.get(at), savepoints.get(at)));
      } catch (SQLException e) {
        results.add("error " + e.getErrorCode());
      }
    }
    return results;
  }

  private static String runStep(Random random, String table, Connection connection,
      List<Savepoint> savepoints) throws SQLException {
    int id = random.nextInt(8);
    String insert = "INSERT INTO " + table + " VALUES (" + random.nextInt(8) + ", 50)";
    String update = "UPDATE " + table + " SET n = n + " + (random.nextInt(200) - 100);
    List<String> texts = List.of(insert, insert + ", (" + id + ", 1)", insert + ", (9, NULL)",
        update, update + " WHERE id = " + id, update + " WHERE missing", update + " WHERE",
        "DELETE FROM " + table + " WHERE id % 4 = " + id % 4, select(table), "SAVEPOINT s" + id % 2,
        "ROLLBACK TO s" + id % 2, "RELEASE SAVEPOINT s" + id % 2);
    int kind = random.nextInt(8);
    if (kind == 0) {
      run(connection, select(table)); // MariaDB's driver skips a rollback before any work.
      savepoints.add(connection.setSavepoint());
    } else if (kind == 1 && !savepoints.isEmpty()) {
      connection.rollback(savepoints.get(id % savepoints.size()));
    } else if (kind == 2) {
      try (Statement batch = connection.createStatement()) {
        batch.addBatch(insert);
        batch.addBatch(update);
        batch.executeBatch();
      }
    } else {
      return run(connection, texts.get(random.nextInt(texts.size())));
    }
    return "ok";
  }

  private static String select(String table) {
    return "SELECT CONCAT(id, '=', n) FROM " + table + " ORDER BY id";
  }

  private List<String> runAtEach(String sql) throws SQLException {
    List<String> results = new ArrayList<>();
    for (DataSource pool : pools) {
      try (Connection connection = pool.getConnection()) {
        results.add(run(connection, sql));
      }
    }
    return results;
  }

  private static String run(Connection connection, String sql) throws SQLException {
    try (Statement statement = connection.createStatement()) {
      if (!statement.execute(sql)) {
        return statement.getUpdateCount() + " changed";
      }
      List<String> values = new ArrayList<>();
      for (ResultSet rows = statement.getResultSet(); rows.next(); ) {
        values.add(rows.getString(1));
      }
      return values.toString();
    }
  }
}
