package checks;

import static checks.BootChecks.template;
import static checks.SpringChecks.expectAdvice;
import static org.junit.jupiter.api.Assertions.assertEquals;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.ExtendedOptions;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.Message;
import io.github.gaveltx.Options;
import io.github.gaveltx.jta.EnlistingDataSource;
import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.spring.GavelAutoConfiguration;
import io.github.gaveltx.spring.GavelOutbox;
import io.github.gaveltx.spring.GavelTransactionManager;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionTemplate;
import shop.Shop.Shards;

/** Routers, and pools that are not beans. */
final class RouterChecks extends Checks {
  private static final String CURE = "GavelJta.dataSource(name, pool)";
  private static final String INSERT = "INSERT INTO ledger VALUES (?)";
  private static final String STANDBY = System.getProperty("standby");

  private final GavelJta jta = new GavelJta(Gavel.connect(),
      Options.over().withTimeout(Duration.ofMinutes(2)));
  private final ApplicationContextRunner application = new ApplicationContextRunner()
      .withUserConfiguration(GavelAutoConfiguration.class, Pools.class)
      .withPropertyValues("gavel.databases=");

  static class Pools {
    @Bean
    EnlistingDataSource first(GavelJta jta) {
      return jta.dataSource("bank_a", connect(A));
    }

    @Bean
    Shards router(GavelJta jta, EnlistingDataSource first) {
      return new Shards(first, jta.dataSource("bank_b", connect(B)));
    }
  }

  private static DataSource connect(String url) {
    return new DriverManagerDataSource(url);
  }

  private static Connection take(DataSource router, String key) throws SQLException {
    Shards.KEY.set(key);
    return router.getConnection();
  }

  @AfterEach
  void clearThread() throws Exception {
    Shards.KEY.remove();
    if (jta.getTransaction() != null) {
      jta.rollback();
    }
  }

  @Test
  void resourceCannotRouteToAnotherDatabase() throws Exception {
    for (String other : List.of(B, A + "&currentSchema=" + System.getenv("SCHEMA"))) {
      DataSource router = jta.dataSource(
          "bank_a", new LazyConnectionDataSourceProxy(new Shards(connect(A), connect(other))));
      jta.begin();
      Connection kept = take(router, "a");
      write(kept, entry);
      expectAdvice(CURE, () -> write(take(router, "b"), entry + "b"));
      expectAdvice(CURE, () -> write(kept, entry + "b"));
      jta.rollback();
    }
  }

  @Test
  void earlyConnectionsCannotShareADatabase() throws Exception {
    DataSource router = jta.dataSource("bank_a", new Shards(connect(A), connect(B)));
    jta.begin();
    Connection b = take(router, "b");
    write(take(router, "a"), entry);
    expectAdvice(CURE, () -> write(b, entry + "b"));
  }

  @Test
  void resourceMayRouteToItsStandbyOrASecondPool() throws Exception {
    for (String other : List.of(STANDBY, A + "&ApplicationName=reports")) {
      DataSource router = jta.dataSource("bank_a", new Shards(connect(A), connect(other)));
      jta.begin();
      write(take(router, "a"), entry);
      Shards.KEY.set("b");
      assertEquals(1, new JdbcTemplate(router)
          .queryForList("SELECT 1 FROM ledger WHERE transfer = ?", entry).size());
      jta.commit();
      assertEquals("a", where(entry));
    }
  }

  @Test
  void queryForAnotherDatabaseIsRefused() throws Exception {
    DataSource router = jta.dataSource("bank_a", new Shards(connect(A), connect(B)));
    JdbcTemplate template = new JdbcTemplate(router);
    jta.begin();
    write(take(router, "a"), entry);
    Shards.KEY.set("b");
    expectAdvice(CURE, () -> template.execute("SELECT 1"));
    expectAdvice(CURE, () -> template.execute("DELETE FROM conflict"));
    take(router, "a").createStatement().execute("DELETE FROM conflict WHERE false");
    jta.commit();
    assertEquals("a", where(entry));

    jta.begin(ExtendedOptions.of(Options.over().withReadOnly(true)));
    take(router, "a").createStatement().execute("SELECT 1");
    Shards.KEY.set("b");
    expectAdvice(CURE, () -> template.execute("SELECT 1"));
  }

  /** The role may not call pg_control_system at the subscriber. */
  @Test
  void logicalSubscriberIsAnotherDatabase() throws Exception {
    JdbcTemplate router = new JdbcTemplate(jta.dataSource("bank_a", new Shards(
        connect(System.getProperty("publisher")), connect(System.getProperty("subscriber")))));
    jta.begin();
    Shards.KEY.set("a");
    router.update("INSERT INTO copied DEFAULT VALUES");
    Shards.KEY.set("b");
    expectAdvice(CURE, () -> router.update("INSERT INTO copied DEFAULT VALUES"));
    expectAdvice(CURE, () -> router.execute("SELECT 1 FROM copied"));
    Shards.KEY.set("a");
    assertEquals(1, router.queryForList("SELECT 1 FROM copied").size());
  }

  @Test
  void routerWithoutUnwrapIsRefused() {
    DataSource opaque = new DriverManagerDataSource() {
      private final Map<String, DataSource> pools = Map.of("a", connect(A), "b", connect(B));

      @Override
      public Connection getConnection() throws SQLException {
        return pools.get(Shards.KEY.get()).getConnection();
      }
    };
    Shards.KEY.set("a");
    Consumer<ApplicationContext> use = context -> template(context).executeWithoutResult(status ->
        new JdbcTemplate(context.getBean(GavelJta.class).dataSource("bank_a", opaque))
            .execute("SELECT 1"));
    application.run(context -> expectAdvice("hides its choice", () -> use.accept(context)));
  }

  @Test
  void twoFieldsMakeARouterOnlyIfTheirPoolsDiffer() throws Exception {
    class TwoFields extends DriverManagerDataSource {
      final DataSource real = connect(A);
      DataSource decorated = new LazyConnectionDataSourceProxy(real);

      @Override
      public Connection getConnection() throws SQLException {
        return real.getConnection();
      }
    }
    TwoFields pool = new TwoFields();
    DataSource source = jta.dataSource("bank_a", pool);
    jta.begin();
    write(source.getConnection(), entry);
    jta.rollback();
    pool.decorated = connect(B);
    jta.begin();
    expectAdvice("hides its choice", () -> write(source.getConnection(), entry));
  }

  @Test
  void unreachableTargetAllowsOnlyQueries() throws Exception {
    CompletableFuture<Void> poolTimeout = new CompletableFuture<>();
    DataSource down = new DriverManagerDataSource() {
      @Override
      public Connection getConnection() throws SQLException {
        poolTimeout.orTimeout(1, TimeUnit.MINUTES).join();
        throw new SQLException("the server is down", "08001");
      }
    };
    DataSource router = jta.dataSource("bank_a", new Shards(connect(A), down));
    jta.begin();
    write(take(router, "a"), entry);
    Connection second = take(router, "b");
    second.prepareStatement("/* report */ SELECT 1").execute();
    poolTimeout.complete(null);
    second.createStatement().execute("SELECT 1");
    expectAdvice("is down", () -> write(second, entry + "b"));
    expectAdvice("is down", () -> second.createStatement().execute("DELETE FROM conflict"));
    jta.commit();
    assertEquals("a", where(entry));
  }

  @Test
  void oppositeSwitchesDoNotDeadlockFullPools() throws Exception {
    ExecutorService threads = Executors.newCachedThreadPool();
    try (var primary = new HikariDataSource(); var standby = new HikariDataSource()) {
      primary.setJdbcUrl(A);
      standby.setJdbcUrl(STANDBY);
      List.of(primary, standby).forEach(pool -> pool.setMaximumPoolSize(1));
      DataSource router = jta.dataSource("bank_a", new Shards(primary, standby));
      CyclicBarrier bothHold = new CyclicBarrier(2);
      List<Future<?>> callers = new ArrayList<>();
      for (String keys : List.of("ab", "ba")) {
        callers.add(threads.submit(() -> {
          jta.begin();
          take(router, keys.substring(0, 1)).createStatement().execute("SELECT 1");
          bothHold.await(2, TimeUnit.MINUTES);
          take(router, keys.substring(1)).createStatement().execute("SELECT 1");
          jta.rollback();
          return null;
        }));
      }
      for (Future<?> caller : callers) {
        caller.get();
      }
    } finally {
      threads.shutdownNow();
    }
  }

  @Test
  void wrappedPoolsNeedNoResourcesInTheSettings() {
    application.run(context -> {
      var manager = context.getBean(GavelTransactionManager.class);
      for (String expected : List.of("", "ab")) {
        var status = manager.getTransaction(null);
        Connection a = take(context.getBean(Shards.class), "a");
        write(a, entry);
        write(take(context.getBean(Shards.class), "b"), entry);
        a.createStatement().execute("SELECT 1");
        if (expected.isEmpty()) {
          context.getBean(GavelOutbox.class).publish("bank_b", new Message("t", "k", new byte[1]));
          status.setRollbackOnly();
        }
        manager.commit(status);
        assertEquals(expected, where(entry));
      }
    });
  }

  private void switchTemplate(ApplicationContext context) {
    template(context).executeWithoutResult(status -> {
      status.setRollbackOnly();
      for (String key : List.of("a", "b")) {
        Shards.KEY.set(key);
        new JdbcTemplate(context.getBean(Shards.class)).update(INSERT, entry + key);
      }
    });
  }

  @Test
  void templateCannotSwitchDatabases() {
    application.run(context -> expectAdvice("for each database", () -> switchTemplate(context)));
  }

  @Test
  void hiddenPoolIsRefusedBeforeItsWrite() throws SQLException {
    JdbcTemplate hidden = new JdbcTemplate(connect(B));
    application.run(context -> {
      TransactionTemplate outside = template(context);
      outside.setPropagationBehavior(TransactionDefinition.PROPAGATION_NOT_SUPPORTED);
      expectAdvice(CURE, () -> template(context).execute(status -> {
        template(context).execute(inner -> outside.execute(none -> hidden.update(INSERT, entry)));
        return hidden.update(INSERT, entry + "refused");
      }));
    });
    assertEquals("b", where(entry));
    assertEquals("", where(entry + "refused"));
    application.withBean("audit", JdbcTemplate.class, () -> hidden)
        .withPropertyValues("gavel.independent=audit")
        .run(context -> template(context).execute(status -> hidden.update(INSERT, entry)));
    assertEquals("b", where(entry));
  }
}
