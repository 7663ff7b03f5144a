package checks;

import static checks.BootChecks.template;
import static checks.BootChecks.writeBoth;
import static checks.SpringChecks.expectAdvice;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.gaveltx.CommittedException;
import io.github.gaveltx.ExtendedOptions;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.GlobalIsolation;
import io.github.gaveltx.GlobalLevel;
import io.github.gaveltx.Options;
import io.github.gaveltx.Part;
import io.github.gaveltx.RefusedException;
import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.spring.GavelTransactionManager;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Base64;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.dao.ConcurrencyFailureException;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionTemplate;

/** Idempotency keys, named resources and timeouts, with JDBC and with Spring. */
final class OptionChecks extends Checks {
  private final DataSource pool = new DriverManagerDataSource(A);
  private final Gavel gavel =
      Gavel.configure().connectTimeout(Duration.ofMinutes(1)).build();

  @Test
  void orderOfTheOptionsDoesNotMatter() {
    ExtendedOptions options = Options.over("bank_a").withIdempotencyKey("key")
        .withGlobalLevel(GlobalLevel.STRICT).withTimeout(Duration.ofSeconds(7)).withRetries(2)
        .withIsolation(Options.Isolation.REPEATABLE_READ).withReadOnly(true)
        .withGlobalIsolation(GlobalIsolation.NONE);
    assertEquals(new Options(List.of("bank_a"), Duration.ofSeconds(7),
        Options.Isolation.REPEATABLE_READ, true, 2, GlobalIsolation.NONE), options.base());
    assertEquals(GlobalLevel.STRICT, options.globalLevel());
    assertTrue(options.hasIdempotencyKey());
  }

  @Test
  void committedKeyRunsNothing() throws SQLException {
    for (Gavel client : List.of(gavel, Gavel.configure().testMode(true).build())) {
      for (Options named :
          List.of(Options.over(), Options.over("bank_a"), Options.over("bank_a", "bank_b"))) {
        chooseEntry();
        ExtendedOptions once = named.withRetries(1).withIdempotencyKey(entry, new byte[] {-1});
        AtomicInteger runs = new AtomicInteger();
        assertEquals("done", client.transaction(once, tx -> {
          write(tx.join("bank_a", pool), entry);
          if (runs.incrementAndGet() == 1) {
            throw new SQLException("conflict", "40001");
          }
          return "done";
        }));
        assertNull(client.transaction(once, tx -> runs.incrementAndGet()));
        assertEquals("a2", where(entry) + runs);
        assertThrows(CommittedException.class, () -> client.begin(once));
        assertEquals("IDEMPOTENCY_KEY_REUSED", assertThrows(RefusedException.class,
            () -> client.begin(once.withIdempotencyKey(entry))).reason());
      }
    }
  }

  @Test
  void keyOfABlockWithoutWritesCommits() throws SQLException {
    for (Options named : List.of(
        Options.over(), Options.over("bank_a"), Options.over("bank_a").withReadOnly(true))) {
      chooseEntry();
      assertEquals("ran", gavel.transaction(named.withIdempotencyKey(entry), tx -> "ran"));
      assertNull(gavel.transaction(named.withIdempotencyKey(entry), tx -> "ran"));
    }
  }

  @Test
  void concurrentCallersRunOnce() throws Exception {
    AtomicInteger runs = new AtomicInteger();
    Callable<Integer> call = () -> gavel.transaction(Options.over().withIdempotencyKey(entry),
        tx -> runs.incrementAndGet() + write(tx.join("bank_a", pool), entry));
    ExecutorService threads = Executors.newCachedThreadPool();
    List<Future<Integer>> callers = threads.invokeAll(Collections.nCopies(6, call));
    threads.shutdown();
    for (Future<Integer> caller : callers) {
      caller.get();
    }
    assertEquals("a1", where(entry) + runs);
  }

  @Test
  void keyThatProtectsNothingIsRefused() {
    expectAdvice("must not be empty", () -> Options.over().withIdempotencyKey(""));
    expectAdvice("call begin",
        () -> new GavelJta(() -> gavel, Options.over().withIdempotencyKey(entry)));
  }

  @Test
  void springRunsAKeyOnce() {
    new BootChecks().runner.run(context -> {
      var manager = context.getBean(GavelTransactionManager.class);
      ExtendedOptions once = Options.over().withRetries(1).withIdempotencyKey(entry);
      expectAdvice("outside @Transactional",
          () -> template(context).execute(outer -> manager.execute(once, status -> "ran")));
      TransactionTemplate serializable = template(context);
      serializable.setIsolationLevel(TransactionDefinition.ISOLATION_SERIALIZABLE);
      expectAdvice("withIsolation",
          () -> manager.execute(once, status -> serializable.execute(inner -> "ran")));
      AtomicInteger runs = new AtomicInteger();
      assertEquals("done", manager.execute(once, status -> template(context).execute(inner -> {
        writeBoth(context, entry);
        if (runs.incrementAndGet() == 1) {
          throw new ConcurrencyFailureException("", new SQLException("conflict", "40001"));
        }
        return "done";
      })));
      assertNull(manager.execute(once, status -> runs.incrementAndGet()));
      assertEquals("ab2", where(entry) + runs);
    });
  }

  @Test
  void outageRefusesOnlyTheUseOfADatabase() throws SQLException {
    Gavel client = Gavel.configure().address(System.getProperty("outage")).build();
    Options both = Options.over("bank_a", "bank_b");
    for (var options : List.of(ExtendedOptions.of(both), both.withIdempotencyKey(entry))) {
      var refusal = assertThrows(RefusedException.class, () -> client.transaction(options,
          tx -> write(tx.join("bank_a", pool), entry)
              + write(tx.join("bank_b", new DriverManagerDataSource(B)), entry)));
      assertEquals("RESOURCE_UNAVAILABLE", refusal.reason());
      assertEquals("", where(entry));
      client.transaction(options, tx -> write(tx.join("bank_a", pool), entry));
      assertEquals("a", where(entry));
    }
    assertNull(client.transaction(both.withIdempotencyKey(entry), tx -> "ran"));
  }

  @Test
  void longTimeoutNamesTheSetting() {
    expectAdvice("--max-timeout",
        () -> gavel.begin(Options.over("bank_a", "bank_b").withTimeout(Duration.ofHours(2))));
  }

  @Test
  void calledServiceVotesOnAnOutageOnlyAfterAUse() throws SQLException {
    Gavel service = Gavel.configure().address(System.getProperty("outage")).build();
    Options both = Options.over("bank_a", "bank_b");
    try (var caller = gavel.begin(both)) {
      Part part = new Part(List.of(caller.id()), List.of(), votes -> {});
      try (var tx = service.begin(both, part)) {
        assertEquals("", part.voteNo("unused"));
        assertThrows(RefusedException.class,
            () -> tx.join("bank_b", new DriverManagerDataSource(B)));
      }
      assertTrue(new String(Base64.getDecoder().decode(part.voteNo("used"))).endsWith("40001"));
    }
  }
}
