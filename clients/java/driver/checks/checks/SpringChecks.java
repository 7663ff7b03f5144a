package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.springframework.transaction.annotation.Propagation.MANDATORY;
import static org.springframework.transaction.annotation.Propagation.NESTED;
import static org.springframework.transaction.annotation.Propagation.NEVER;
import static org.springframework.transaction.annotation.Propagation.NOT_SUPPORTED;
import static org.springframework.transaction.annotation.Propagation.REQUIRED;
import static org.springframework.transaction.annotation.Propagation.REQUIRES_NEW;
import static org.springframework.transaction.annotation.Propagation.SUPPORTS;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.Message;
import io.github.gaveltx.spring.GavelAutoConfiguration;
import io.github.gaveltx.spring.GavelOutbox;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.LockModeType;
import java.io.IOException;
import java.lang.reflect.Proxy;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.springframework.boot.SpringApplication;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.env.MapPropertySource;
import org.springframework.dao.CannotAcquireLockException;
import org.springframework.dao.DataAccessException;
import org.springframework.dao.DataIntegrityViolationException;
import org.springframework.dao.InvalidDataAccessApiUsageException;
import org.springframework.dao.OptimisticLockingFailureException;
import org.springframework.dao.QueryTimeoutException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.support.OpenEntityManagerInViewInterceptor;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.NestedTransactionNotSupportedException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionTimedOutException;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.interceptor.DefaultTransactionAttribute;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.context.request.WebRequest;

/** What Spring's users expect of a transaction manager. Flyway has made the table of items. */
final class SpringChecks extends Checks {
  private static final class Failure extends RuntimeException {
    private static final long serialVersionUID = 1;
  }

  private final ConfigurableApplicationContext context =
      SpringApplication.run(Application.class, "--spring.config.name=checks");
  private final JdbcTemplate a = context.getBean(JdbcTemplate.class);
  private final JdbcTemplate b = jdbc("bank_b");
  private final Items items = context.getBean(Items.class);
  private final EntityManagerFactory factory = context.getBean(EntityManagerFactory.class);
  private final EntityManager entities =
      SharedEntityManagerCreator.createSharedEntityManager(factory);

  private JdbcTemplate jdbc(String bean) {
    return new JdbcTemplate(context.getBean(bean, DataSource.class));
  }

  private TransactionTemplate template() {
    return new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
  }

  private void in(Propagation propagation, Runnable work) {
    TransactionTemplate template = template();
    template.setPropagationBehavior(propagation.value());
    template.executeWithoutResult(status -> work.run());
  }

  private void failIn(Propagation propagation, Runnable work) {
    assertThrows(Failure.class, () -> in(propagation, () -> {
      work.run();
      throw new Failure();
    }));
  }

  private static void write(JdbcTemplate bank, String entry) {
    bank.update("INSERT INTO public.ledger VALUES (?)", entry);
  }

  private void writeBoth(String entry) {
    write(a, entry);
    write(b, entry);
  }

  private void newItem() {
    Item item = new Item();
    item.id = entry;
    items.save(item);
  }

  private Item item() {
    return items.findById(entry).orElseThrow();
  }

  private int storedPrice() {
    return a.queryForObject("SELECT price FROM item WHERE id = ?", Integer.class, entry);
  }

  /** Makes bank_b refuse its PREPARE. */
  private void exceedLimit() {
    b.update("INSERT INTO acct VALUES (?, 0)", entry);
    b.update("UPDATE acct SET bal = 200000 WHERE id = ?", entry);
  }

  static void expectAdvice(String advice, Executable work) {
    Throwable e = NestedExceptionUtils.getMostSpecificCause(assertThrows(Exception.class, work));
    assertTrue(e.getMessage().contains(advice), e.toString());
  }

  @Test
  void failedParticipantRollsBackAll() throws SQLException {
    for (Propagation inner : List.of(REQUIRED, SUPPORTS, MANDATORY)) {
      assertThrows(UnexpectedRollbackException.class, () -> in(REQUIRED, () -> {
        write(a, entry);
        failIn(inner, () -> write(b, entry));
      }));
    }
    assertEquals("", where(entry));
  }

  @Test
  void suspendedTransactionStaysSeparate() throws SQLException {
    for (Propagation inner : List.of(REQUIRES_NEW, NOT_SUPPORTED)) {
      failIn(REQUIRED, () -> {
        write(a, entry);
        in(inner, () -> writeBoth(entry + "inner"));
        write(b, entry);
      });
      assertEquals("/ab", where(entry) + "/" + where(entry + "inner"));
    }
  }

  @Test
  void transactionWithinSupportsHasOtherConnections() throws SQLException {
    in(SUPPORTS, () -> {
      items.count();
      write(a, entry);
      failIn(REQUIRED, () -> writeBoth(entry + "inner"));
    });
    assertEquals("a/", where(entry) + "/" + where(entry + "inner"));
  }

  @Test
  void mandatoryAndNeverAreChecked() {
    assertThrows(IllegalTransactionStateException.class, () -> in(MANDATORY, () -> {}));
    assertThrows(IllegalTransactionStateException.class,
        () -> in(REQUIRED, () -> in(NEVER, () -> {})));
    assertThrows(IllegalTransactionStateException.class,
        () -> context.getBean(GavelOutbox.class)
            .publish("bank_a", new Message("t", "", new byte[0])));
  }

  @Test
  void nestedUndoesBothDatabases() throws SQLException {
    in(REQUIRED, () -> {
      write(a, entry);
      failIn(NESTED, () -> in(NESTED, () -> writeBoth(entry + "inner")));
      failIn(NESTED, () -> failIn(REQUIRED, () -> write(b, entry + "inner")));
      in(NESTED, () -> write(b, entry));
    });
    assertEquals("ab/", where(entry) + "/" + where(entry + "inner"));
  }

  @Test
  void nestedRollbackWithEntitiesIsRefused() {
    newItem();
    assertThrows(UnexpectedRollbackException.class, () -> in(REQUIRED, () ->
        assertThrows(NestedTransactionNotSupportedException.class, () -> in(NESTED, () -> {
          item().price = 9;
          throw new Failure();
        }))));
    assertEquals(0, storedPrice());
  }

  @Test
  void rollbackRulesApply() throws SQLException {
    Application.Rules rules = context.getBean(Application.Rules.class);
    assertThrows(IOException.class, () -> rules.rollbackFor(() -> writeBoth(entry)));
    assertEquals("", where(entry));
    assertThrows(IOException.class, () -> rules.byDefault(() -> writeBoth(entry)));
    assertEquals("ab", where(entry));
  }

  @Test
  void readOnlyRefusesWrites() {
    newItem();
    TransactionTemplate reading = template();
    reading.setReadOnly(true);
    reading.execute(status -> item().price = 9);
    assertEquals(0, storedPrice());
    assertThrows(DataAccessException.class,
        () -> reading.executeWithoutResult(s -> write(b, entry)));
  }

  @Test
  void timeoutHasSpringsClasses() {
    TransactionTemplate brief = template();
    brief.setTimeout(1);
    assertThrows(TransactionTimedOutException.class, () -> brief.execute(status ->
        assertThrows(QueryTimeoutException.class, () -> b.execute("SELECT pg_sleep(3600)"))));
    in(REQUIRED, () -> assertTrue(b.queryForObject(
        "SELECT current_setting('statement_timeout')::interval > '1min'", Boolean.class)));
  }

  @Test
  void errorAtCommitHasSpringsClasses() {
    Map.of("40001", CannotAcquireLockException.class,
        "23503", DataIntegrityViolationException.class)
        .forEach((state, type) -> assertThrows(type, () -> in(REQUIRED, () ->
            assertThrows(type, () -> b.execute("SELECT refuse('" + state + "')")))));
    assertThrows(UnexpectedRollbackException.class, () -> in(REQUIRED, this::exceedLimit));
  }

  @Test
  void synchronizationsGetTheOutcome() {
    List<Integer> seen = new ArrayList<>();
    Runnable listen = () -> TransactionSynchronizationManager.registerSynchronization(
        new TransactionSynchronization() {
          @Override
          public void afterCompletion(int status) {
            seen.add(status);
          }
        });
    in(REQUIRED, listen);
    failIn(REQUIRED, listen);
    assertThrows(UnexpectedRollbackException.class, () -> in(REQUIRED, () -> {
      listen.run();
      exceedLimit();
    }));
    assertEquals(List.of(TransactionSynchronization.STATUS_COMMITTED,
        TransactionSynchronization.STATUS_ROLLED_BACK,
        TransactionSynchronization.STATUS_ROLLED_BACK), seen);
  }

  @Test
  void vetoByTransactionExceptionRollsBack() throws SQLException {
    assertThrows(IllegalTransactionStateException.class, () -> in(REQUIRED, () -> {
      writeBoth(entry);
      TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
        @Override
        public void beforeCommit(boolean readOnly) {
          in(NEVER, () -> {});
        }
      });
    }));
    in(REQUIRED, () -> writeBoth(entry));
    assertEquals("ab", where(entry));
  }

  @Test
  void workAfterCommitIsKept() throws SQLException {
    in(REQUIRED, () -> {
      write(a, entry);
      TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
        @Override
        public void afterCommit() {
          write(a, entry + "after");
          newItem();
        }
      });
    });
    assertEquals("a/a", where(entry) + "/" + where(entry + "after"));
    assertEquals(0, storedPrice());
  }

  @Test
  void onlyResourcesAndIndependentBeansRunStatements() throws SQLException {
    failIn(REQUIRED, () -> {
      write(jdbc("wrapper"), entry);
      write(jdbc("audit"), entry + "audit");
      assertThrows(InvalidDataAccessApiUsageException.class,
          () -> write(jdbc("archive"), entry + 1));
      EntityManager archived = SharedEntityManagerCreator
          .createSharedEntityManager(context.getBean("archived", EntityManagerFactory.class));
      expectAdvice("name it in gavel.databases", () -> archived.find(Item.class, entry));
    });
    assertEquals("/b/", where(entry) + "/" + where(entry + "audit") + "/" + where(entry + 1));
    write(jdbc("archive"), entry);
    assertEquals("b", where(entry));
  }

  @Test
  void connectionFromBeforeTheTransactionIsRefused() throws SQLException {
    try (Connection early = b.getDataSource().getConnection()) {
      in(REQUIRED, () -> expectAdvice("would commit alone", () -> write(early, entry)));
    }
  }

  @Test
  void otherManagersCannotCommitAlone() throws SQLException {
    TransactionTemplate jdbc =
        new TransactionTemplate(new JdbcTransactionManager(b.getDataSource()));
    TransactionTemplate jpa = new TransactionTemplate(new JpaTransactionManager(factory));
    failIn(REQUIRED, () -> jdbc.executeWithoutResult(status -> write(b, entry)));
    expectAdvice("would commit alone",
        () -> jdbc.executeWithoutResult(status -> in(REQUIRED, () -> writeBoth(entry))));
    // A JpaTransactionManager begins its transactions through JTA.
    jpa.executeWithoutResult(status -> {
      in(REQUIRED, () -> writeBoth(entry));
      status.setRollbackOnly();
    });
    failIn(REQUIRED, () -> jpa.executeWithoutResult(status -> writeBoth(entry)));
    assertEquals("", where(entry));
  }

  @Test
  void cacheFollowsTheOutcome() {
    newItem();
    in(REQUIRED, () -> item().price = 1);
    assertTrue(factory.getCache().contains(Item.class, entry));
    assertThrows(UnexpectedRollbackException.class, () -> in(REQUIRED, () -> {
      item().price = 2;
      exceedLimit();
    }));
    assertEquals(List.of(1, 1), List.of(item().price, storedPrice()));
  }

  @Test
  void versionsAreCheckedBeforePrepare() throws SQLException {
    newItem();
    // Hibernate writes this increment after its flush.
    assertThrows(OptimisticLockingFailureException.class, () -> in(REQUIRED, () -> {
      entities.lock(item(), LockModeType.OPTIMISTIC_FORCE_INCREMENT);
      write(b, entry);
      in(REQUIRES_NEW, () -> item().price = 5);
    }));
    assertEquals("", where(entry));
  }

  @Test
  void openInViewSharesItsSession() {
    newItem();
    factory.getCache().evictAll();
    OpenEntityManagerInViewInterceptor view = new OpenEntityManagerInViewInterceptor();
    view.setEntityManagerFactory(factory);
    WebRequest request = (WebRequest) Proxy.newProxyInstance(
        getClass().getClassLoader(), new Class<?>[] {WebRequest.class}, (p, method, args) -> null);
    view.preHandle(request);
    try {
      items.count();
      Item lazy = template().execute(status -> entities.getReference(Item.class, entry));
      assertEquals(0, lazy.price());
      failIn(REQUIRED, () -> {
        assertTrue(entities.contains(lazy));
        entities.createQuery("UPDATE Item SET price = 7").executeUpdate();
      });
      assertFalse(entities.contains(lazy));
      assertEquals(0, storedPrice());
      in(REQUIRED, () -> entities.find(Item.class, entry).price = 3);
      assertEquals(3, storedPrice());
    } finally {
      view.afterCompletion(request, null);
    }
  }

  @Test
  void labelThatWouldBeIgnoredIsRefused() {
    PlatformTransactionManager manager = context.getBean(PlatformTransactionManager.class);
    DefaultTransactionAttribute attribute = new DefaultTransactionAttribute();
    attribute.setLabels(List.of("gavel.global-isolation=read-committed"));
    in(REQUIRED, () -> expectAdvice("outermost method", () -> manager.getTransaction(attribute)));
    attribute.setLabels(List.of("gavel.isolation=read-committed"));
    expectAdvice("a label of gavel must be", () -> manager.getTransaction(attribute));
  }

  @Test
  void poolsKeepTheirTypeAndLeakNothing() {
    in(REQUIRED, () -> b.execute("SELECT 1"));
    for (String bean : List.of("dataSource", "bank_b")) {
      HikariDataSource pool = context.getBean(bean, HikariDataSource.class);
      assertEquals(0, pool.getHikariPoolMXBean().getActiveConnections());
    }
    assertEquals(7, context.getBean("bank_b", HikariDataSource.class).getMaximumPoolSize());
  }

  @Test
  void wrongSettingsStopTheStart() throws IOException {
    Path dump = Files.write(Files.createTempFile("dump", ".sql"), new byte[(16 << 20) + 1]);
    dump.toFile().deleteOnExit();
    Map<String, Map<String, Object>> all = Map.of(
        "at least one database", Map.of(),
        "either url or data-source", Map.of("gavel.databases.a.username", "app"),
        "No bean named", Map.of("gavel.databases.a.data-source", "missing"),
        "only with spring-test", Map.of("gavel.databases.a.url", A, "gavel.test-mode", "true"),
        "no-such-file", Map.of("gavel.databases.a.url", A, "gavel.token-file", "no-such-file"),
        "must be at most", Map.of("gavel.databases.a.url", A, "gavel.token-file", dump.toString()),
        "left unbound", Map.of("gavel.databases.a.url", A, "gavel.adress", "x"),
        "set only one", Map.of("gavel.databases.a.url", A, "gavel.databases.a.primary", "true",
            "spring.datasource.url", B));
    all.forEach((advice, settings) -> {
      try (AnnotationConfigApplicationContext wrong = new AnnotationConfigApplicationContext()) {
        wrong.getEnvironment().getPropertySources().addFirst(new MapPropertySource("it", settings));
        wrong.register(GavelAutoConfiguration.class);
        expectAdvice(advice, wrong::refresh);
      }
    });
  }
}
