package checks;

import static checks.SpringChecks.expectAdvice;
import static io.github.gaveltx.GlobalLevel.REPEATABLE_READ;
import static io.github.gaveltx.GlobalLevel.SERIALIZABLE;
import static io.github.gaveltx.GlobalLevel.STRICT;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.ExtendedOptions;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.GlobalLevel;
import io.github.gaveltx.Options;
import io.github.gaveltx.Part;
import io.github.gaveltx.Transaction;
import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.spring.GavelTransactionManager;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import javax.sql.DataSource;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.springframework.dao.ConcurrencyFailureException;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.interceptor.DefaultTransactionAttribute;
import shop.Shop;

/** The global isolation levels that import snapshots. */
final class IsolationChecks extends Checks {
  private static final ExtendedOptions BOTH = Options.over("bank_b", "bank_a")
      .withTimeout(Duration.ofMinutes(2)).withGlobalLevel(SERIALIZABLE);

  private final Gavel gavel = Gavel.connect();
  private final DataSource a = new DriverManagerDataSource(A);
  private final DataSource b = new DriverManagerDataSource(B);

  private boolean sees(Connection connection) throws SQLException {
    return connection.createStatement()
        .executeQuery("SELECT FROM ledger WHERE transfer = '" + entry + "'").next();
  }

  private int writeBoth(Transaction tx) throws SQLException {
    return write(tx.join("bank_a", a), entry) + write(tx.join("bank_b", b), entry);
  }

  /** Commits a transaction that reads at bank_b and writes at bank_a. */
  private void commitRival(String entry) throws SQLException {
    try (Transaction rival = gavel.begin(BOTH)) {
      rival.join("bank_b", b).createStatement()
          .execute("SELECT FROM ledger WHERE transfer = '" + entry + "'");
      write(rival.join("bank_a", a), entry);
      rival.commit();
    }
  }

  private static void expectConflict(Executable work) {
    SQLException error = assertThrows(SQLException.class, work);
    assertEquals("40001", error.getSQLState(), error.toString());
    assertTrue(Gavel.isRetryable(error));
  }

  @Test
  void writeSkewFailsOnlyAtSerializable() throws SQLException {
    for (GlobalLevel level : List.of(REPEATABLE_READ, SERIALIZABLE)) {
      try (Transaction tx = gavel.begin(BOTH.withGlobalLevel(level))) {
        sees(tx.join("bank_a", a));
        write(tx.join("bank_b", b), entry);
        commitRival(entry);
        if (level == SERIALIZABLE) {
          expectConflict(tx::commit);
        } else {
          tx.commit();
        }
      }
      assertEquals(level == SERIALIZABLE ? "a" : "ab", where(entry));
    }
  }

  @Test
  void soleBranchIsValidated() throws SQLException {
    try (Connection own = a.getConnection();
        Transaction tx = gavel.begin(Options.over("bank_a").withGlobalLevel(SERIALIZABLE))) {
      sees(tx.join("bank_a", own));
      commitRival(entry);
      expectConflict(tx::commit);
    }
    assertEquals("a", where(entry));
  }

  @Test
  void queuedJobIsNotLost() throws SQLException {
    gavel.transaction(BOTH, tx -> write(tx.join("bank_b", b), entry));
    try (Transaction worker = gavel.begin(BOTH); Transaction editor = gavel.begin(BOTH)) {
      sees(worker.join("bank_a", a));
      write(editor.join("bank_a", a), entry);
      editor.join("bank_b", b).createStatement()
          .execute("INSERT INTO ledger VALUES ('" + entry + "') ON CONFLICT DO NOTHING");
      editor.commit();
      worker.join("bank_b", b).createStatement()
          .execute("DELETE FROM ledger WHERE transfer = '" + entry + "'");
      expectConflict(worker::commit);
    }
    assertEquals("ab", where(entry));
  }

  @Test
  void reportSeesNoHalfTransferAndHasNoConflict() throws SQLException {
    for (GlobalLevel level : List.of(REPEATABLE_READ, STRICT, SERIALIZABLE)) {
      ExtendedOptions reading = BOTH.base().withReadOnly(true).withGlobalLevel(level);
      try (Transaction report = gavel.begin(reading); Transaction writer = gavel.begin(BOTH)) {
        boolean seesDebit = sees(report.join("bank_a", a));
        writeBoth(writer);
        writer.commit();
        assertEquals(seesDebit, sees(report.join("bank_b", b)));
        report.commit();
      }
      assertEquals("ab", where(entry));
      assertEquals("25006", assertThrows(
          SQLException.class, () -> gavel.transaction(reading, this::writeBoth)).getSQLState());
    }
  }

  @Test
  void callersOutnumberConnections() throws Exception {
    ExecutorService threads = Executors.newCachedThreadPool();
    try (var poolA = new HikariDataSource(); var poolB = new HikariDataSource()) {
      poolA.setJdbcUrl(A);
      poolB.setJdbcUrl(B);
      List.of(poolA, poolB).forEach(pool -> pool.setMaximumPoolSize(2));
      GavelJta jta = new GavelJta(() -> gavel, BOTH);
      DataSource first = jta.dataSource("bank_a", poolA);
      DataSource second = jta.dataSource("bank_b", poolB);
      Callable<Integer> call = () -> Gavel.retry(50, () -> {
        jta.begin();
        int rows;
        try {
          rows = sees(second.getConnection())
              ? 0
              : write(second.getConnection(), entry) + write(first.getConnection(), entry);
        } catch (SQLException e) {
          jta.rollback();
          throw e;
        }
        jta.commit();
        return rows;
      });
      int rows = 0;
      for (Future<Integer> caller : threads.invokeAll(Collections.nCopies(12, call))) {
        rows += caller.get();
      }
      assertEquals("ab2", where(entry) + rows);
    } finally {
      threads.shutdownNow();
    }
  }

  @Test
  void namedLockPrecedesTheSnapshots() throws SQLException {
    gavel.locked(entry, Duration.ofMinutes(2), Duration.ZERO, lock -> {
      expectAdvice("joinAll", () -> gavel.transaction(BOTH, this::writeBoth));
      return gavel.transaction(BOTH, tx -> {
        tx.joinAll(Map.of("bank_a", a, "bank_b", b));
        return writeBoth(tx);
      });
    });
    assertEquals("ab", where(entry));
  }

  @Test
  void misuseIsRefused() throws SQLException {
    expectAdvice("Options.over", () -> gavel.begin(Options.over().withGlobalLevel(STRICT)));
    expectAdvice("name bank_b", () -> gavel.transaction(
        Options.over("bank_a").withGlobalLevel(STRICT), this::writeBoth));
    expectAdvice("remove that level", () -> gavel.begin(
        BOTH.withBase(BOTH.base().withIsolation(Options.Isolation.READ_COMMITTED))));
    expectAdvice("span services", () -> gavel.transaction(BOTH, tx -> tx.beginCall("stock")));
    expectAdvice("span services", () -> gavel.transaction(
        BOTH, tx -> gavel.begin(BOTH, new Part(List.of(tx.id()), List.of(), votes -> {}))));
    try (Connection open = a.getConnection()) {
      open.setAutoCommit(false);
      sees(open);
      expectAdvice("before its first", () -> gavel.transaction(BOTH, t -> t.join("bank_a", open)));
    }
    SQLException noGrant = assertThrows(SQLException.class, () -> gavel.transaction(BOTH, tx -> {
      writeBoth(tx);
      return tx.join("bank_a", a).createStatement().execute("SET LOCAL ROLE gavel_owner");
    }));
    assertTrue(noGrant.getMessage().contains("gavel init"), noGrant.toString());
    assertEquals("", where(entry));
  }

  /** The other checks need no application, so their mutants start quickly. */
  @Nested
  final class WithSpring extends ShopChecks {
    private final GavelTransactionManager manager = context.getBean(GavelTransactionManager.class);

    private TransactionStatus beginMethod(String level) {
      DefaultTransactionAttribute method = new DefaultTransactionAttribute();
      method.setLabels(List.of("gavel.global-isolation=" + level));
      return manager.getTransaction(method);
    }

    @Test
    void springCommitsEntitiesAndFailsWriteSkew() throws SQLException {
      TransactionStatus method = beginMethod("serializable");
      bill(shared::persist);
      manager.commit(beginMethod("repeatable-read"));
      expectAdvice("lacks global isolation", () -> beginMethod("read-committed"));
      manager.commit(method);
      expectBills(1);

      TransactionStatus skewed = beginMethod("serializable");
      assertNull(shared.createNativeQuery("SELECT max(transfer) FROM ledger WHERE transfer = ?")
          .setParameter(1, entry).getSingleResult());
      bill(shared::persist);
      commitRival(entry);
      assertThrows(ConcurrencyFailureException.class, () -> manager.commit(skewed));
      assertEquals("a", where(entry));
      expectBills(0);
      ExtendedOptions report = BOTH.withBase(BOTH.base().withReadOnly(true));
      assertNull(manager.execute(report, s -> shared.find(Shop.Entry.class, entry)));
    }
  }
}
