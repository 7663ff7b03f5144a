package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;
import io.github.gaveltx.Transaction;
import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.spring.GavelAutoConfiguration;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.function.IntFunction;
import javax.sql.DataSource;
import org.junit.jupiter.api.Assertions;
import org.junit.jupiter.api.Test;
import org.springframework.boot.SpringApplication;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Transfers in both directions fill two small pools. */
final class PoolChecks extends Checks {
  private static final String[] BANKS = {"bank_a", "bank_b"};
  private static final Options NAMED = Options.over(BANKS).withTimeout(Duration.ofMinutes(1));
  private static final Options UNNAMED = Options.over().withTimeout(NAMED.timeout());
  private static final Options PATIENT = NAMED.withTimeout(Duration.ofMinutes(3));

  private interface Transfer {
    /** Must run {@code meet} between its two databases. */
    void run(int number, Runnable meet) throws Exception;
  }

  private final Gavel gavel = Gavel.connect();
  private final DataSource[] pools = {openPool(A, 2), openPool(B, 2)};
  private final DataSource[] singles = {openPool(A, 1), openPool(B, 1)};

  private static DataSource openPool(String url, int size) {
    HikariDataSource pool = new HikariDataSource();
    pool.setJdbcUrl(url);
    pool.setMaximumPoolSize(size);
    return pool;
  }

  /** Returns the errors by caller. No transfer goes on before {@code holders} of them have met. */
  private static Map<Integer, Throwable> burst(int callers, int holders, Transfer transfer)
      throws InterruptedException {
    CountDownLatch full = new CountDownLatch(holders);
    List<FutureTask<Void>> tasks = new ArrayList<>();
    for (int n = 0; n < callers; n++) {
      int number = n;
      tasks.add(new FutureTask<>(() -> {
        transfer.run(number, () -> {
          full.countDown();
          assertTrue(Assertions.assertDoesNotThrow(() -> full.await(1, TimeUnit.MINUTES)));
        });
        return null;
      }));
      new Thread(tasks.get(n)).start();
    }
    Map<Integer, Throwable> errors = new TreeMap<>();
    for (int n = 0; n < callers; n++) {
      try {
        tasks.get(n).get();
      } catch (ExecutionException e) {
        errors.put(n, e.getCause());
      }
    }
    return errors;
  }

  private static void expectVictim(Map<Integer, Throwable> errors) {
    assertEquals(1, errors.size(), errors::toString);
    Throwable error = errors.values().iterator().next();
    assertTrue(Gavel.isRetryable(error), errors::toString);
    SQLException cause = (SQLException) NestedExceptionUtils.getMostSpecificCause(error);
    assertEquals("40P01", cause.getSQLState());
    assertTrue(cause.getMessage().contains("pools of bank_a, bank_b"), cause::toString);
  }

  private Transfer transferWith(IntFunction<Options> options) {
    return (n, meet) -> gavel.transaction(options.apply(n), tx -> {
      write(tx.join(BANKS[n % 2], pools[n % 2]), entry + n);
      meet.run();
      return write(tx.join(BANKS[1 - n % 2], pools[1 - n % 2]), entry + n);
    });
  }

  /** A new client would end its delays if a slow machine needs a second to start the pools. */
  private void useBothOrders() throws Exception {
    for (int n = 100; n < 102; n++) {
      transferWith(any -> NAMED).run(n, () -> {});
    }
  }

  @Test
  void namesPreventACycle() throws Exception {
    useBothOrders();
    assertEquals(Map.of(), burst(12, 2, transferWith(n -> NAMED)));
  }

  @Test
  void victimHasNoNames() throws Exception {
    Map<Integer, Throwable> errors = burst(4, 4, transferWith(n -> n == 0 ? UNNAMED : NAMED));
    expectVictim(errors);
    assertEquals(Set.of(0), errors.keySet());
    assertEquals("", where(entry + 0));
    assertEquals("ab", where(entry + 1));
  }

  @Test
  void retriesCommit() throws Exception {
    assertEquals(Map.of(), burst(12, 4, transferWith(n -> UNNAMED.withRetries(100))));
  }

  @Test
  void namesOfJtaPreventACycle() throws Exception {
    useBothOrders();
    GavelJta jta = new GavelJta(gavel, NAMED);
    assertEquals(Map.of(), burst(12, 2, (n, meet) -> {
      jta.begin();
      write(jta.dataSource(BANKS[n % 2], pools[n % 2]).getConnection(), entry + n);
      meet.run();
      write(jta.dataSource(BANKS[1 - n % 2], pools[1 - n % 2]).getConnection(), entry + n);
      jta.commit();
    }));
  }

  @Test
  void springHasOneVictim() throws Exception {
    try (var context = SpringApplication.run(GavelAutoConfiguration.class,
        "--gavel.databases.bank_a.url=" + A, "--gavel.databases.bank_a.hikari.maximum-pool-size=2",
        "--gavel.databases.bank_b.url=" + B, "--gavel.databases.bank_b.hikari.maximum-pool-size=2",
        "--spring.main.web-application-type=none")) {
      var template = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
      IntFunction<JdbcTemplate> bank =
          i -> new JdbcTemplate(context.getBean(BANKS[i % 2], DataSource.class));
      expectVictim(burst(4, 4, (n, meet) -> template.executeWithoutResult(status -> {
        bank.apply(n).execute("SELECT 1");
        meet.run();
        bank.apply(n + 1).execute("SELECT 1");
      })));
    }
  }

  /** A delay would outlast the outer transaction. */
  @Test
  void innerTransactionDoesNotWaitForTheOuter() throws SQLException {
    try (Transaction outer = gavel.begin(NAMED); Transaction inner = gavel.begin(PATIENT)) {
      outer.join("bank_a", singles[0]);
      inner.join("bank_b", singles[1]);
      inner.commit();
      outer.commit();
    }
  }

  @Test
  void unusedNamesCauseNoTimeout() throws Exception {
    // The shared client has used both orders, so it would keep the last connection back.
    Gavel fresh = Gavel.connect();
    try (Transaction holder = fresh.begin(NAMED)) {
      holder.join("bank_a", singles[0]);
      // Half of this timeout would outlast the holder.
      assertEquals(Map.of(), burst(1, 0,
          (n, meet) -> fresh.transaction(PATIENT, tx -> tx.join("bank_b", singles[1]))));
      holder.commit();
    }
  }
}
