package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;
import io.github.gaveltx.ServiceCall;
import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.spring.GavelFilter;
import io.github.gaveltx.spring.GavelInterceptor;
import jakarta.persistence.EntityManagerFactory;
import jakarta.servlet.http.HttpServletResponse;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.hibernate.Session;
import org.hibernate.context.spi.CurrentTenantIdentifierResolver;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.web.servlet.FilterRegistrationBean;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.orm.jpa.JpaVendorAdapter;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.NestedTransactionNotSupportedException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.interceptor.DefaultTransactionAttribute;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestClient;
import org.springframework.web.filter.ShallowEtagHeaderFilter;

/** The filter and the interceptor in an application of Spring MVC that calls itself. */
final class WebChecks extends Checks {
  /** The work of a request. Its result is the controller's return value. */
  interface Handler {
    Object handle(HttpServletResponse response) throws Exception;
  }

  static class Tenant implements CurrentTenantIdentifierResolver<String> {
    static volatile String name = "default";

    @Override
    public String resolveCurrentTenantIdentifier() {
      return name;
    }

    @Override
    public boolean validateExistingCurrentSessions() {
      return false;
    }
  }

  @RestController
  static class Controller {
    volatile Handler handler;

    @PostMapping({"/", "/buffered"})
    Object handle(HttpServletResponse response) throws Exception {
      return handler.handle(response);
    }

    @Bean(defaultCandidate = false)
    LocalContainerEntityManagerFactoryBean tenants(
        @Qualifier("bank_b") DataSource bank, JpaVendorAdapter hibernate) {
      var factory = new Application().archived(bank, hibernate);
      factory.getJpaPropertyMap().put("hibernate.tenant_identifier_resolver", new Tenant());
      return factory;
    }

    @ExceptionHandler(ArithmeticException.class)
    String reportInBody() {
      return "failed";
    }

    @Bean
    static FilterRegistrationBean<ShallowEtagHeaderFilter> outerBuffer() {
      var filter = new FilterRegistrationBean<>(new ShallowEtagHeaderFilter());
      filter.addUrlPatterns("/buffered");
      filter.setOrder(-1);
      return filter;
    }
  }

  private final ConfigurableApplicationContext context =
      new SpringApplication(Application.class, Controller.class, GavelFilter.class).run(
          "--spring.config.name=checks", "--server.address=127.0.0.1", "--server.port=0",
          "--server.error.include-message=always", "--spring.web.error.include-message=always");
  private final JdbcTemplate jdbc = context.getBean(JdbcTemplate.class);
  private final Items items = context.getBean(Items.class);
  private final PlatformTransactionManager manager =
      context.getBean(PlatformTransactionManager.class);
  private final TransactionTemplate template = new TransactionTemplate(manager);
  private final RestClient rest = RestClient.builder()
      .baseUrl("http://127.0.0.1:" + context.getEnvironment().getProperty("local.server.port"))
      .requestInterceptor(new GavelInterceptor(context.getBean(GavelJta.class))).build();

  private String call(String path, Handler handler) {
    context.getBean(Controller.class).handler = handler;
    return rest.post().uri(path).retrieve().body(String.class);
  }

  private int write() {
    return jdbc.update("INSERT INTO public.ledger VALUES (?)", entry);
  }

  private String writeAnd(Handler handler) {
    return template.execute(status -> call("/", response -> {
      write();
      return handler.handle(response);
    }));
  }

  private void expectRollback(String advice, Executable work) throws SQLException {
    String message = assertThrows(Exception.class, work).getMessage();
    assertTrue(message.contains(advice), message);
    assertEquals("", where(entry));
  }

  private static void onCompletion(CompletableFuture<Integer> outcome) {
    TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
      @Override
      public void afterCompletion(int status) {
        outcome.complete(status);
      }
    });
  }

  @Test
  void hooksAndCacheSeeTheOutcomeOfTheCaller() throws Exception {
    Item item = new Item();
    item.id = entry;
    items.save(item);
    for (boolean commits : new boolean[] {false, true}) {
      CompletableFuture<Integer> outcome = new CompletableFuture<>();
      template.executeWithoutResult(status -> {
        call("/", response -> template.execute(inner -> {
          onCompletion(outcome);
          return items.findById(entry).orElseThrow().price += 5;
        }));
        assertEquals(0, items.findById(entry).orElseThrow().price());
        if (!commits) {
          status.setRollbackOnly();
        }
      });
      assertEquals(commits
          ? TransactionSynchronization.STATUS_COMMITTED
          : TransactionSynchronization.STATUS_ROLLED_BACK, outcome.get(2, TimeUnit.MINUTES));
      assertEquals(commits ? 5 : 0, items.findById(entry).orElseThrow().price());
    }
  }

  @Test
  void readOnlyCallerCommitsAServiceWithoutWork() throws Exception {
    CompletableFuture<Integer> outcome = new CompletableFuture<>();
    TransactionTemplate reading = new TransactionTemplate(manager);
    reading.setReadOnly(true);
    reading.execute(status -> items.count() + call("/", response -> {
      onCompletion(outcome);
      response.setStatus(204);
      return null;
    }));
    assertEquals(TransactionSynchronization.STATUS_COMMITTED, outcome.get(2, TimeUnit.MINUTES));
  }

  @Test
  void longFlushedResponseCommits() throws SQLException {
    String text = "é".repeat(100_000);
    assertEquals(text, writeAnd(response -> {
      response.setContentType("text/plain;charset=UTF-8");
      response.getWriter().print(text);
      response.flushBuffer();
      return null;
    }));
    assertEquals("a", where(entry));
  }

  @Test
  void errorPageRollsBack() throws SQLException {
    expectRollback("sold out", () -> writeAnd(response -> {
      response.sendError(410, "sold out");
      return null;
    }));
  }

  @Test
  void handledExceptionRollsBack() throws SQLException {
    expectRollback("409", () -> writeAnd(response -> {
      throw new ArithmeticException();
    }));
  }

  @Test
  void savepointCannotUndoACall() throws SQLException {
    TransactionTemplate nested = new TransactionTemplate(manager);
    nested.setPropagationBehavior(TransactionDefinition.PROPAGATION_NESTED);
    template.executeWithoutResult(status -> {
      nested.execute(inner -> call("/", response -> write()));
      nested.executeWithoutResult(inner -> inner.setRollbackOnly());
    });
    assertEquals("a", where(entry));
    expectRollback("rollback-only", () -> template.execute(status -> assertThrows(
        NestedTransactionNotSupportedException.class, () -> nested.executeWithoutResult(inner -> {
          call("/", response -> write());
          inner.setRollbackOnly();
        }))));
  }

  @Test
  void hookOfTheServiceCanBeginATransaction() throws Exception {
    FutureTask<Integer> hook = new FutureTask<>(() -> template.execute(status -> write()));
    template.execute(status -> call("/", response -> {
      TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
        @Override
        public void afterCommit() {
          hook.run();
        }
      });
      return items.count();
    }));
    hook.get(2, TimeUnit.MINUTES);
    assertEquals("a", where(entry));
  }

  @Test
  void outermostMethodOfTheServiceFlushes() {
    Item item = new Item();
    item.id = entry;
    Supplier<String> count =
        () -> jdbc.queryForObject("SELECT count(*) FROM item WHERE id = ?", String.class, entry);
    assertEquals("01", template.execute(status -> call("/", response -> template.execute(method -> {
      items.save(item);
      return count.get();
    }) + count.get())));
  }

  @Test
  void tenantOfTheHandlerIsUsed() {
    var tenants = SharedEntityManagerCreator
        .createSharedEntityManager(context.getBean("tenants", EntityManagerFactory.class));
    Handler handler = response -> {
      Tenant.name = entry;
      return ((Session) tenants).getTenantIdentifier();
    };
    assertEquals(entry, template.execute(status -> call("/", handler)));
  }

  @Test
  void unsupportedResponsesRollBack() throws SQLException {
    expectRollback("asynchronous", () -> writeAnd(response -> (Callable<Integer>) this::write));
    expectRollback("more than", () -> writeAnd(response -> {
      response.getWriter().print("x".repeat(17 << 20));
      return null;
    }));
    expectRollback("after GavelFilter",
        () -> template.execute(status -> call("/buffered", response -> write())));
  }

  @Test
  void rollbackMarkOfTheServiceReplacesItsSuccess() throws SQLException {
    expectRollback("409", () -> writeAnd(response -> template.execute(inner -> {
      inner.setRollbackOnly();
      return "done";
    })));
  }

  @Test
  void stricterLevelIsRefused() throws SQLException {
    TransactionTemplate strict = new TransactionTemplate(manager);
    strict.setIsolationLevel(TransactionDefinition.ISOLATION_SERIALIZABLE);
    expectRollback("on the pool", () -> writeAnd(response -> strict.execute(inner -> "done")));
  }

  @Test
  void isolatedCallerRejectsAServiceWithoutBarriers() throws SQLException {
    DefaultTransactionAttribute isolated = new DefaultTransactionAttribute();
    isolated.setLabels(List.of("gavel.global-isolation=read-committed"));
    var status = manager.getTransaction(isolated);
    call("/", response -> write());
    expectRollback("solation", () -> manager.commit(status));
  }

  @Test
  void callUnderALockIsRefused() throws SQLException {
    expectRollback("token of lock", () -> context.getBean(Gavel.class)
        .locked(entry, Duration.ofMinutes(5), Duration.ZERO, lock -> writeAnd(response -> "")));
  }

  @Test
  void pendingCallRollsBack() throws SQLException {
    expectRollback("has not arrived",
        () -> context.getBean(Gavel.class).transaction(Options.over(), tx -> tx.beginCall("/")));
  }

  @Test
  void copiedHeaderIsRemovedOutsideATransaction() {
    context.getBean(Controller.class).handler = response -> "alone";
    assertEquals("alone",
        rest.post().uri("/").header(ServiceCall.ID_HEADER, "copied").retrieve().body(String.class));
  }
}
