package checks;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.AbortedException;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.GlobalLevel;
import io.github.gaveltx.Options;
import io.github.gaveltx.Transaction;
import io.github.gaveltx.spring.GavelAutoConfiguration;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.postgresql.PGConnection;
import org.postgresql.PGNotification;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import shop.Shop;

/**
 * The delegate is bank_a, whose server has no slots. A trigger there notifies the channel "ledger"
 * of each entry. The shared contract has the checks that do not depend on Java.
 */
final class DelegateChecks extends Checks {
  /** Each of these makes pgjdbc send a text in another way. */
  private static final List<String> DRIVER_SETTINGS = List.of("", "&prepareThreshold=1",
      "&prepareThreshold=0", "&prepareThreshold=-1", "&autosave=always", "&autosave=conservative",
      "&autosave=always&cleanupSavepoints=true", "&preferQueryMode=simple",
      "&preferQueryMode=simple&autosave=always", "&preferQueryMode=extendedCacheEverything",
      "&stringtype=unspecified&prepareThreshold=1");
  private static final String HOLD = "DECLARE held CURSOR WITH HOLD FOR SELECT ";

  private final Gavel gavel = Gavel.connect();
  private final DataSource other = new DriverManagerDataSource(B);

  private interface Check {
    void run(Connection delegate) throws SQLException;
  }

  private static void run(Connection connection, String sql) throws SQLException {
    try (Statement statement = connection.createStatement()) {
      statement.execute(sql);
    }
  }

  private static void withEachSetting(Check check) {
    for (String settings : DRIVER_SETTINGS) {
      assertDoesNotThrow(() -> {
        try (Connection connection = DriverManager.getConnection(A + settings)) {
          check.run(connection);
        }
      }, settings);
    }
  }

  /** Writes the entry at both banks, and then runs texts at the delegate. ID is replaced. */
  private void book(Connection delegate, String... texts) throws SQLException {
    try (Transaction tx = gavel.begin(Options.over())) {
      Connection joined = tx.join("bank_a", delegate);
      write(joined, entry);
      write(tx.join("bank_b", other), entry);
      for (String text : texts) {
        run(joined, text.replace("ID", tx.id()));
      }
      tx.commit();
    }
  }

  private AbortedException expectRollback(Connection delegate, String... texts)
      throws SQLException {
    AbortedException error = assertThrows(AbortedException.class, () -> book(delegate, texts));
    assertEquals("", where(entry));
    return error;
  }

  @Test
  void commitsWithEachSettingOfTheDriver() {
    withEachSetting(delegate -> {
      for (int i = 0; i < 7; i++) { // The driver prepares a text at its fifth use.
        book(delegate, "SET LOCAL ROLE tenant", "INSERT INTO visit DEFAULT VALUES");
        assertEquals("ab", where(entry));
      }
    });
  }

  /** With autosave, the driver repairs the transaction after the failed INSERT. */
  @Test
  void failedMarkerSkipsTheCommit() {
    withEachSetting(delegate -> {
      expectRollback(delegate, "INSERT INTO gavel.marker VALUES ('ID')");
      assertEquals("34000", expectRollback(delegate, "CLOSE ALL").getSQLState());
      book(delegate);
      assertEquals("ab", where(entry));
    });
  }

  @Test
  void errorAtTheCommitKeepsItsState() {
    withEachSetting(delegate -> {
      for (String state : List.of("40001", "P0001")) {
        AbortedException error = expectRollback(delegate, HOLD + "refuse('" + state + "')");
        assertEquals(state, error.getSQLState());
        assertEquals(state.equals("40001"), error.isRetryable());
      }
    });
  }

  /** The role tenant may not run the query that follows the COMMIT. */
  @Test
  void errorAfterTheCommitIsNoRollback() {
    withEachSetting(delegate -> {
      book(delegate, "SET ROLE tenant");
      assertEquals("ab", where(entry));
    });
  }

  @Test
  void lostSessionAtTheCommitHasAnOutcome() {
    withEachSetting(delegate -> assertTrue(
        expectRollback(delegate, HOLD + "pg_terminate_backend(pg_backend_pid())").isRetryable()));
  }

  @Test
  void interruptDoesNotStopTheCommit() throws SQLException {
    try (Transaction tx = gavel.begin(Options.over())) {
      write(tx.join("bank_b", other), entry);
      write(tx.join("bank_a", new DriverManagerDataSource(A)), entry);
      Thread.currentThread().interrupt();
      tx.commit();
    } finally {
      assertTrue(Thread.interrupted());
    }
    assertEquals("ab", where(entry));
  }

  @Test
  void preparedDelegateNamesTheCauseAndTheRestart() throws SQLException {
    try (Connection delegate = DriverManager.getConnection(A)) {
      AbortedException error = expectRollback(delegate, "SET TRANSACTION READ ONLY");
      assertEquals("55000", error.getSQLState());
      assertFalse(error.isRetryable());
      assertTrue(error.getMessage().matches(".*because it is read-only.*restart the server"),
          error.getMessage());
    }
  }

  @Test
  void isolatedReadersArePreparedOnlyBesideAWriter() throws SQLException {
    DataSource delegate = new DriverManagerDataSource(A);
    try (Gavel isolated = Gavel.configure().globalLevel(GlobalLevel.READ_COMMITTED).build()) {
      for (boolean writes : List.of(false, true)) {
        Transaction tx = isolated.begin(Options.over());
        run(tx.join("bank_a", delegate), "SELECT 1");
        // No count of rows shows this write.
        run(tx.join("bank_b", other), !writes ? "SELECT 1"
            : "INSERT INTO ledger VALUES ('" + entry + "') RETURNING 1");
        if (writes) {
          assertEquals("55000", assertThrows(AbortedException.class, tx::commit).getSQLState());
        } else {
          assertDoesNotThrow(tx::commit);
        }
      }
    }
    assertEquals("", where(entry));
  }

  /** A prepared branch has three round trips too, with the coordinator's COMMIT PREPARED. */
  @Test
  void commitTakesTwoRoundTrips() throws SQLException {
    try (HikariDataSource pool = new HikariDataSource()) {
      pool.setJdbcUrl(A + "&sslmode=disable&socketFactory=checks.WireLog");
      pool.setMaximumPoolSize(1);
      for (String tag : List.of("", "SELECT ")) { // A branch that began alone has no tag yet.
        try (Transaction tx =
            gavel.begin(tag.isEmpty() ? Options.over("bank_a", "bank_b") : Options.over())) {
          write(tx.join("bank_a", pool), entry);
          write(tx.join("bank_b", other), entry);
          WireLog.WORDS.clear();
          tx.commit();
        }
        assertEquals(tag + "SET SELECT | CLOSE INSERT COMMIT SELECT |",
            String.join(" ", WireLog.WORDS));
        assertEquals("ab", where(entry));
      }
    }
  }

  static class FactoryOfDelegate {
    @Bean
    LocalContainerEntityManagerFactoryBean entries(@Qualifier("bank_a") DataSource bank) {
      return BootChecks.newFactory(bank);
    }
  }

  /** Returns the entries that were announced since the last call. */
  private static List<String> listHeard(Connection listener) {
    return assertDoesNotThrow(() -> {
      run(listener, "NOTIFY ledger"); // It arrives after the notifications of earlier commits.
      List<String> heard = new ArrayList<>();
      while (!heard.remove("")) {
        for (PGNotification next : listener.unwrap(PGConnection.class).getNotifications(0)) {
          heard.add(next.getParameter());
        }
      }
      return heard;
    });
  }

  @Test
  void springCommitsWithANotifyingTriggerAndATemporaryTable() {
    new ApplicationContextRunner()
        .withUserConfiguration(GavelAutoConfiguration.class, FactoryOfDelegate.class)
        .withPropertyValues("gavel.databases.bank_a.url=" + A, "gavel.databases.bank_b.url=" + B)
        .run(context -> {
          JdbcTemplate a = new JdbcTemplate(context.getBean("bank_a", DataSource.class));
          JdbcTemplate b = new JdbcTemplate(context.getBean("bank_b", DataSource.class));
          EntityManager entries = SharedEntityManagerCreator
              .createSharedEntityManager(context.getBean(EntityManagerFactory.class));
          try (Connection listener = DriverManager.getConnection(A)) {
            run(listener, "LISTEN ledger");
            for (boolean commits : List.of(false, true)) {
              for (List<JdbcTemplate> order : List.of(List.of(a, b), List.of(b, a))) {
                BootChecks.template(context).executeWithoutResult(status -> {
                  order.forEach(bank -> bank.execute("SELECT 1"));
                  a.execute("CREATE TEMPORARY TABLE scratch ON COMMIT DROP AS SELECT 1");
                  b.update("INSERT INTO ledger VALUES (?)", entry);
                  Shop.Entry row = new Shop.Entry();
                  row.transfer = entry;
                  entries.persist(row);
                  entries.flush();
                  assertEquals(List.of(), listHeard(listener));
                  if (!commits) {
                    status.setRollbackOnly();
                  }
                });
                assertEquals(commits ? List.of(entry) : List.of(), listHeard(listener));
                assertEquals(commits ? "ab" : "", where(entry));
              }
            }
          }
        });
  }
}
