package checks;

import static checks.SpringChecks.expectAdvice;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpServer;
import io.github.gaveltx.spring.GavelAutoConfiguration;
import jakarta.jms.ConnectionFactory;
import jakarta.persistence.EntityManagerFactory;
import java.io.IOException;
import java.lang.reflect.Method;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.broker.BrokerService;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.autoconfigure.AutoConfigurationPackage;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.context.runner.ContextConsumer;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.expression.spel.standard.SpelExpressionParser;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.core.namedparam.NamedParameterJdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.test.context.ContextConfiguration;
import org.springframework.test.context.TestContextManager;
import org.springframework.test.context.TestPropertySource;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;
import shop.Shop;
import shop.Slice;

/** The start of an application, its settings and its tests. */
final class BootChecks extends Checks {
  private final List<String> tokens = new CopyOnWriteArrayList<>();
  final ApplicationContextRunner runner = new ApplicationContextRunner()
      .withUserConfiguration(GavelAutoConfiguration.class)
      .withPropertyValues("gavel.databases.bank_a.url=" + A, "gavel.databases.bank_b.url=" + B,
          "gavel.databases.bank_a.hikari.minimum-idle=0",
          "gavel.databases.bank_b.hikari.minimum-idle=0");

  @AutoConfigurationPackage(basePackages = "shop")
  static class Entities {}

  @ContextConfiguration(classes = Entities.class)
  static class SliceOfResources extends Slice {}

  @TestPropertySource(properties = "spring.datasource.url=${JDBC_B}")
  static class SliceWithOwnDatabase extends SliceOfResources {}

  static TransactionTemplate template(ApplicationContext context) {
    return new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
  }

  private static JdbcTemplate jdbc(ApplicationContext context, String bank) {
    return new JdbcTemplate(context.getBean(bank, DataSource.class));
  }

  static void writeBoth(ApplicationContext context, String entry) {
    for (String bank : List.of("bank_a", "bank_b")) {
      jdbc(context, bank).update("INSERT INTO ledger VALUES (?)", entry);
    }
  }

  static void expectRefusal(ApplicationContextRunner application, String advice) {
    application.run(context -> expectAdvice(advice, context::getId));
  }

  static void expectStart(ApplicationContextRunner application) {
    application.run(context -> assertNull(context.getStartupFailure()));
  }

  @Test
  void jmsMustBeIndependent() {
    ApplicationContextRunner application = runner.withBean("queues", ConnectionFactory.class,
        () -> new ActiveMQConnectionFactory("vm://none?create=false"));
    expectRefusal(application, "[queues] cannot take");
  }

  @Test
  void transactedJmsSessionFollowsTheOutcome() throws Exception {
    // This is only a part of the broker's ids, for which it would open a socket.
    System.setProperty("activemq.idgenerator.localport", "1");
    BrokerService broker = new BrokerService();
    broker.setPersistent(false);
    broker.setUseJmx(false);
    broker.start();
    JmsTemplate jms = new JmsTemplate(new ActiveMQConnectionFactory("vm://localhost?create=false"));
    jms.setSessionTransacted(true);
    jms.setReceiveTimeout(60_000);
    jms.convertAndSend("in", "order");
    runner.withBean("queues", ConnectionFactory.class, jms::getConnectionFactory)
        .withPropertyValues("gavel.independent=queues").run(context -> {
          template(context).executeWithoutResult(status -> {
            jms.convertAndSend("out", "declined " + jms.receiveAndConvert("in"));
            status.setRollbackOnly();
          });
          template(context).executeWithoutResult(
              status -> jms.convertAndSend("out", "paid " + jms.receiveAndConvert("in")));
        });
    assertEquals("paid order", jms.receiveAndConvert("out"));
    broker.stop();
  }

  @Test
  void secondManagerAndUnguardedPoolMustBeIndependent() {
    DataSource pool = new DriverManagerDataSource(B);
    ApplicationContextRunner application = runner
        .withBean("other", JdbcTransactionManager.class, () -> new JdbcTransactionManager(pool))
        .withInitializer(context -> context.getBeanFactory().registerSingleton("early", pool));
    expectRefusal(application, "[early, other] cannot take");
    expectStart(application.withPropertyValues("gavel.independent=early,other"));
  }

  @Test
  void secondManagerCannotCommitAlone() {
    runner.withBean("other", DataSource.class, () -> new DriverManagerDataSource(B))
        .run(context -> {
          JdbcTemplate jdbc = jdbc(context, "other");
          var second = new TransactionTemplate(new JdbcTransactionManager(jdbc.getDataSource()));
          expectAdvice("gavel.independent", () -> template(context).execute(outer -> second.execute(
              inner -> jdbc.update("INSERT INTO ledger VALUES (?)", entry))));
          assertEquals("", where(entry));
        });
  }

  @Test
  void templateWithHiddenPoolMustBeIndependent() {
    JdbcTemplate own = new JdbcTemplate(new DriverManagerDataSource(B));
    ApplicationContextRunner application = runner
        .withBean("own", JdbcTemplate.class, () -> own).withBean("named",
            NamedParameterJdbcTemplate.class, () -> new NamedParameterJdbcTemplate(own));
    expectRefusal(application, "[named, own] cannot take");
    expectStart(application.withPropertyValues("gavel.independent=own"));
  }

  @Test
  void factoryWithHiddenPoolMustBeIndependent() {
    expectRefusal(withAuditFactory(), "declare its DataSource as a bean");
  }

  @Test
  void nullDefinitionHasTheDefaults() {
    runner.run(context -> {
      PlatformTransactionManager manager = context.getBean(PlatformTransactionManager.class);
      manager.commit(manager.getTransaction(null));
    });
  }

  static LocalContainerEntityManagerFactoryBean newFactory(DataSource source) {
    var factory = new LocalContainerEntityManagerFactoryBean();
    factory.setDataSource(source);
    factory.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
    factory.setPackagesToScan("shop");
    factory.getJpaPropertyMap().put("hibernate.cache.use_second_level_cache", "false");
    factory.getJpaPropertyMap().put("hibernate.integration.envers.enabled", "false");
    return factory;
  }

  static class FactoryOfBank {
    @Bean
    LocalContainerEntityManagerFactoryBean entries(@Qualifier("bank_b") DataSource bank) {
      return newFactory(bank);
    }
  }

  /** Hibernate deletes a reference without loading it, so the session has no entities. */
  @Test
  void savepointCannotUndoAPendingDelete() {
    runner.withUserConfiguration(FactoryOfBank.class).run(context -> {
      var entries = SharedEntityManagerCreator
          .createSharedEntityManager(context.getBean(EntityManagerFactory.class));
      writeBoth(context, entry);
      expectAdvice("use REQUIRES_NEW", () -> template(context).executeWithoutResult(status -> {
        Object savepoint = status.createSavepoint();
        entries.remove(entries.getReference(Shop.Entry.class, entry));
        status.rollbackToSavepoint(savepoint);
      }));
      assertEquals("ab", where(entry));
    });
  }

  private ApplicationContextRunner withAuditFactory(String... settings) {
    return runner.withPropertyValues(settings)
        .withBean("audit", LocalContainerEntityManagerFactoryBean.class,
            () -> newFactory(new DriverManagerDataSource(B)));
  }

  @Test
  void changeOfAnIndependentEntityMustBeSaved() {
    withAuditFactory("gavel.independent=audit").run(context -> {
      var factory = context.getBean(EntityManagerFactory.class);
      var audit = SharedEntityManagerCreator.createSharedEntityManager(factory);
      var own = new TransactionTemplate(new JpaTransactionManager(factory));
      jdbc(context, "bank_b").update("INSERT INTO acct VALUES (?, 0)", entry);
      Consumer<Consumer<Shop.Account>> creditAnd = then ->
          template(context).executeWithoutResult(status -> {
            writeBoth(context, entry);
            Shop.Account account = audit.find(Shop.Account.class, entry);
            account.bal++;
            then.accept(account);
          });
      expectAdvice("its own transaction manager", () -> creditAnd.accept(account -> {}));
      assertEquals("", where(entry));
      for (Consumer<Shop.Account> cure : List.<Consumer<Shop.Account>>of(audit::detach,
          account -> account.bal--, account -> own.execute(status -> audit.merge(account)))) {
        creditAnd.accept(cure);
        assertEquals("ab", where(entry));
      }
      assertEquals(1, audit.find(Shop.Account.class, entry).bal);
    });
  }

  @Test
  void independentFactoryNeedsItsOwnTransaction() {
    withAuditFactory()
        .withPropertyValues("gavel.independent=audit").run(context -> {
          var factory = context.getBean(EntityManagerFactory.class);
          var audit = SharedEntityManagerCreator.createSharedEntityManager(factory);
          var own = new TransactionTemplate(new JpaTransactionManager(factory));
          Shop.Entry row = new Shop.Entry();
          row.transfer = entry;
          own.execute(outer -> template(context).execute(inner -> audit.merge(row)));
          assertEquals("b", where(entry));
          template(context).execute(outer -> own.execute(inner -> audit.merge(row)));
          template(context).execute(status -> audit.find(Shop.Entry.class, entry));
          assertEquals("b", where(entry));
          expectAdvice("its own transaction manager",
              () -> template(context).execute(status -> audit.merge(row)));
          expectAdvice("its own transaction manager", () -> template(context).execute(status -> {
            try (var closed = factory.createEntityManager()) {
              return closed.merge(row);
            }
          }));
        });
  }

  /** Runs a check with a coordinator that refuses every call, and records the calls' tokens. */
  private void runWithoutCoordinator(ContextConsumer<ApplicationContext> check, String... settings)
      throws IOException {
    tokens.clear();
    HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.createContext("/", call -> {
      tokens.add(call.getRequestHeaders().getFirst("Authorization"));
      call.getRequestBody().readAllBytes();
      call.sendResponseHeaders(503, -1);
      call.close();
    });
    server.start();
    try {
      runner.withPropertyValues(settings).withPropertyValues(
          "gavel.address=http://127.0.0.1:" + server.getAddress().getPort()).run(check);
    } finally {
      server.stop(0);
    }
  }

  @Test
  void oneDatabaseNeedsNoCoordinator() throws Exception {
    runWithoutCoordinator(context ->
        template(context).executeWithoutResult(status -> {
          JdbcTemplate a = jdbc(context, "bank_a");
          a.execute("CREATE TEMPORARY TABLE due ON COMMIT DROP AS SELECT '" + entry + "'");
          a.update("INSERT INTO ledger TABLE due");
          a.execute("NOTIFY jobs");
        }));
    assertEquals("a[]", where(entry) + tokens);
  }

  @Test
  void testModeNeedsNoCoordinator() throws Exception {
    runWithoutCoordinator(context -> {
      template(context).executeWithoutResult(status -> {
        writeBoth(context, entry);
        status.setRollbackOnly();
      });
      assertEquals("", where(entry));
      template(context).executeWithoutResult(status -> writeBoth(context, entry));
    }, "gavel.test-mode=true");
    assertEquals("ab[]", where(entry) + tokens);
  }

  @Test
  void healthIsDownAndTheTokenFileIsReread() throws Exception {
    Path file = Files.writeString(Path.of("token"), "unused");
    runWithoutCoordinator(context -> {
      for (String token : List.of("first", "second")) {
        Files.writeString(file, token + "\n");
        await(() -> {
          assertEquals("DOWN", evaluate(context, "gavelHealthIndicator", "health().status.code"));
          assertTrue(tokens.contains("Bearer " + token), tokens.toString());
        });
      }
    }, "gavel.token-file=token");
  }

  static void awaitHealthy(ApplicationContext context) {
    await(() -> assertEquals("UP {}",
        evaluate(context, "healthEndpoint", "healthForPath('gavel').status.code") + " "
            + evaluate(context, "gavelHealthIndicator", "health().details")));
  }

  /** A health check gives up after two seconds, which a busy machine can exceed. */
  private static void await(Runnable assertion) {
    for (int attempts = 30; ; attempts--) {
      try {
        assertion.run();
        return;
      } catch (AssertionError e) {
        if (attempts == 0) {
          throw e;
        }
      }
    }
  }

  /** The types of Actuator differ between Spring Boot 3 and 4. */
  private static Object evaluate(ApplicationContext context, String bean, String expression) {
    return new SpelExpressionParser().parseExpression(expression).getValue(context.getBean(bean));
  }

  @Test
  void sliceRollsBothBanksBack() throws Exception {
    Slice slice = new SliceOfResources();
    Method test = Slice.class.getMethod("test");
    TestContextManager spring = new TestContextManager(slice.getClass());
    spring.prepareTestInstance(slice);
    spring.beforeTestMethod(slice, test);
    writeBoth(spring.getTestContext().getApplicationContext(), entry);
    spring.afterTestMethod(slice, test, null);
    assertEquals("", where(entry));
  }

  @Test
  void sliceKeepsItsOwnDatabase() {
    assertFalse(new TestContextManager(SliceWithOwnDatabase.class).getTestContext()
        .getApplicationContext().containsBean("bank_a"));
  }
}
