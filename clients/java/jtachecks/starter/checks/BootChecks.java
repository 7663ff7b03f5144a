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
import javax.sql.DataSource;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.broker.BrokerService;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.autoconfigure.AutoConfigurationPackage;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.context.runner.ContextConsumer;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.expression.spel.standard.SpelExpressionParser;
import org.springframework.jdbc.core.JdbcTemplate;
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
  private final ApplicationContextRunner runner = new ApplicationContextRunner()
      .withUserConfiguration(GavelAutoConfiguration.class)
      .withPropertyValues("gavel.resources.bank_a.url=" + A, "gavel.resources.bank_b.url=" + B,
          "gavel.resources.bank_a.hikari.minimum-idle=0",
          "gavel.resources.bank_b.hikari.minimum-idle=0");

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

  private static void expectRefusal(ApplicationContextRunner application, String advice) {
    application.run(context -> expectAdvice(advice, context::getId));
  }

  private static void expectStart(ApplicationContextRunner application) {
    application.run(context -> assertNull(context.getStartupFailure()));
  }

  public void jmsMustBeIndependent() {
    expectRefusal(runner.withBean("queues", ConnectionFactory.class,
        () -> new ActiveMQConnectionFactory("vm://none?create=false")), "[queues] cannot take");
  }

  public void transactedJmsSessionFollowsTheOutcome() throws Exception {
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

  public void secondManagerAndUnguardedPoolMustBeIndependent() {
    DataSource pool = new DriverManagerDataSource(B);
    ApplicationContextRunner application = runner
        .withBean("other", JdbcTransactionManager.class, () -> new JdbcTransactionManager(pool))
        .withInitializer(context -> context.getBeanFactory().registerSingleton("early", pool));
    expectStart(application);
    expectRefusal(application.withPropertyValues("gavel.jta=true"), "[early, other] cannot take");
    expectStart(application.withPropertyValues("gavel.jta=true", "gavel.independent=early,other"));
  }

  public void nullDefinitionHasTheDefaults() {
    runner.run(context -> {
      PlatformTransactionManager manager = context.getBean(PlatformTransactionManager.class);
      manager.commit(manager.getTransaction(null));
    });
  }

  private static LocalContainerEntityManagerFactoryBean newFactory(DataSource source) {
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
  public void savepointCannotUndoAPendingDelete() {
    for (String mode : List.of("gavel.jta=true", "gavel.jta=false")) {
      runner.withUserConfiguration(FactoryOfBank.class).withPropertyValues(mode).run(context -> {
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
  }

  public void independentFactoryNeedsItsOwnTransaction() {
    runner.withBean("audit", LocalContainerEntityManagerFactoryBean.class,
            () -> newFactory(new DriverManagerDataSource(B)))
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
        });
  }

  /** Runs a check with a coordinator that refuses every call, and records the calls' tokens. */
  private void runWithoutCoordinator(String setting, ContextConsumer<ApplicationContext> check)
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
      runner.withPropertyValues(setting, "management.health.gavel.enabled=true",
          "gavel.address=http://127.0.0.1:" + server.getAddress().getPort()).run(check);
    } finally {
      server.stop(0);
    }
  }

  public void oneDatabaseNeedsNoCoordinator() throws Exception {
    runWithoutCoordinator("gavel.plain-commit=true", context ->
        template(context).executeWithoutResult(status -> {
          JdbcTemplate a = jdbc(context, "bank_a");
          a.execute("CREATE TEMPORARY TABLE due ON COMMIT DROP AS SELECT '" + entry + "'");
          a.update("INSERT INTO ledger TABLE due");
          a.execute("NOTIFY jobs");
        }));
    assertEquals("a[]", where(entry) + tokens);
  }

  public void testModeNeedsNoCoordinator() throws Exception {
    runWithoutCoordinator("gavel.test-mode=true", context -> {
      template(context).executeWithoutResult(status -> {
        writeBoth(context, entry);
        status.setRollbackOnly();
      });
      assertEquals("", where(entry));
      template(context).executeWithoutResult(status -> writeBoth(context, entry));
    });
    assertEquals("ab[]", where(entry) + tokens);
  }

  public void healthIsOffWithoutJta() {
    runner.run(context -> assertFalse(context.containsBean("gavelHealthIndicator")));
  }

  public void healthIsDownAndTheTokenFileIsReread() throws Exception {
    Path file = Files.writeString(Path.of("token"), "unused");
    runWithoutCoordinator("gavel.token-file=token", context -> {
      for (String token : List.of("first", "second")) {
        Files.writeString(file, token + "\n");
        await(() -> {
          assertEquals("DOWN", evaluate(context, "gavelHealthIndicator", "health().status.code"));
          assertTrue(tokens.contains("Bearer " + token), tokens.toString());
        });
      }
    });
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

  public void sliceRollsBothBanksBack() throws Exception {
    Slice slice = new SliceOfResources();
    Method test = Slice.class.getMethod("test");
    TestContextManager spring = new TestContextManager(slice.getClass());
    spring.prepareTestInstance(slice);
    spring.beforeTestMethod(slice, test);
    writeBoth(spring.getTestContext().getApplicationContext(), entry);
    spring.afterTestMethod(slice, test, null);
    assertEquals("", where(entry));
  }

  public void sliceKeepsItsOwnDatabase() {
    assertFalse(new TestContextManager(SliceWithOwnDatabase.class).getTestContext()
        .getApplicationContext().containsBean("bank_a"));
  }
}
