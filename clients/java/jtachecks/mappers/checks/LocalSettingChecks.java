package checks;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.springframework.test.util.ReflectionTestUtils.invokeMethod;
import static org.springframework.transaction.TransactionDefinition.ISOLATION_REPEATABLE_READ;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_NESTED;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_REQUIRED;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_REQUIRES_NEW;

import io.github.gaveltx.jta.GavelJta;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import jakarta.persistence.Table;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.BiConsumer;
import javax.sql.DataSource;
import org.hibernate.SessionFactory;
import org.hibernate.Version;
import org.hibernate.action.spi.BeforeTransactionCompletionProcess;
import org.hibernate.engine.spi.SessionImplementor;
import org.jdbi.v3.core.Handle;
import org.jdbi.v3.core.Jdbi;
import org.jdbi.v3.core.JdbiException;
import org.jdbi.v3.sqlobject.SqlObject;
import org.jdbi.v3.sqlobject.transaction.Transaction;
import org.jooq.SQLDialect;
import org.jooq.impl.DSL;
import org.junit.jupiter.api.Test;
import org.postgresql.jdbc.PgConnection;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.transaction.support.TransactionTemplate;

/** A local setting ends with the work that would be a separate transaction without gavel. */
final class LocalSettingChecks extends Comparisons {
  private static String query(Handle handle, String sql, Object... args) {
    return handle.select(sql, args).mapTo(String.class).one();
  }

  private static void expectCount(int expected, Handle handle) {
    assertEquals(Integer.toString(expected), query(handle, COUNT), "the visible rows");
  }

  @Test
  void jdbiTransactionEndsItsSettings() {
    compare(app -> {
      Jdbi jdbi = app.jdbi();
      String path = app.jdbc().queryForObject("SHOW search_path", String.class);
      jdbi.useTransaction(handle -> {
        query(handle, "SELECT set_config(?, ?, ?)", "app.tenant", "2", true);
        handle.execute("SET LOCAL search_path = ''");
        expectCount(2, handle);
        assertEquals(0, app.countDocs());
        assertTrue(handle.isInTransaction());
        handle.useTransaction(nested -> expectCount(2, nested));
        try (Handle other = jdbi.open()) {
          other.useTransaction(second -> {
            expectCount(0, second);
            second.execute("SET LOCAL app.tenant = 1");
            expectCount(2, handle);
            expectCount(1, second);
          });
        }
      });
      jdbi.useTransaction(handle -> expectCount(0, handle));
      assertEquals(0, app.countDocs());
      assertEquals(path, app.jdbc().queryForObject("SHOW search_path", String.class));
    });
  }

  @Test
  void jdbiTransactionEndsItsRole() {
    compare(app -> app.jdbi().useTransaction(handle -> {
      String role = query(handle, "SELECT set_config('role', min(roleid::regrole::text), true) "
          + "FROM pg_auth_members WHERE member = current_user::regrole");
      assertNotEquals(role, app.jdbc().queryForObject("SELECT current_user", String.class));
      assertEquals(role, query(handle, "SELECT current_user"));
    }));
  }

  /** Jdbi implements this interface. */
  public interface Docs extends SqlObject {
    @Transaction
    default String countForTenant() {
      query(getHandle(), SET);
      return query(getHandle(), COUNT);
    }
  }

  @Test
  void jdbiHandleOutlivesItsTransactions() {
    compare(app -> {
      try (Handle handle = app.jdbi().open()) {
        handle.useTransaction(first -> query(first, SET));
        handle.useTransaction(second -> expectCount(0, second));
        assertEquals("2", handle.attach(Docs.class).countForTenant());
        expectCount(0, handle);
        handle.useTransaction(third -> third.prepareBatch("SELECT set_config(?, '2', true)")
            .add("app.tenant").add("app.other").execute());
        Connection driver = handle.getConnection().unwrap(PgConnection.class);
        try (Statement hidden = driver.createStatement(); var rows = hidden.executeQuery(COUNT)) {
          assertTrue(rows.next());
          assertEquals(0, rows.getInt(1));
        }
      }
    });
  }

  @Test
  void jdbiSavepointRestoresSettings() {
    compare(app -> {
      app.jdbi().useTransaction(handle -> {
        query(handle, SET);
        handle.savepoint("s");
        handle.execute("SET LOCAL app.tenant = 1");
        assertEquals(0, app.countDocs());
        handle.execute("SET app.tenant = 1");
        JdbiException wrongName = assertThrows(JdbiException.class,
            () -> query(handle, "SELECT set_config('unknown', '1', true)"));
        assertEquals("42704", ((SQLException) wrongName.getCause()).getSQLState());
        handle.rollbackToSavepoint("s");
        expectCount(2, handle);
        assertEquals(0, app.countDocs());
      });
      assertEquals(0, app.countDocs(), "the undone value must not pass to the block");
    });
  }

  @Test
  void deferredTriggerKeepsTheLastSettings() {
    assertDoesNotThrow(() -> compare(app -> {
      app.jdbi().useTransaction(handle -> {
        handle.execute("SET LOCAL app.tenant = 3");
        handle.execute("INSERT INTO " + DOCS + " VALUES (3)");
      });
      app.jdbi().useTransaction(handle -> {
        handle.savepoint("s");
        handle.execute("SET LOCAL app.tenant = 4");
        handle.rollbackToSavepoint("s");
      });
      assertEquals(0, app.countDocs());
    }));
  }

  @Test
  void jdbiTransactionStartsWithOuterValues() {
    newRunner().run(context -> {
      App app = findApp(context);
      app.inTransaction(() -> {
        app.jdbc().execute("SET LOCAL app.tenant = 1");
        app.jdbi().useTransaction(handle -> {
          expectCount(1, handle);
          query(handle, SET);
        });
        assertEquals(1, app.countDocs());
        app.jdbi().useTransaction(handle -> {
          handle.execute("SET LOCAL app.tenant = 1");
          handle.execute("SET app.tenant = 2");
          expectCount(2, handle);
        });
        assertEquals(1, app.countDocs(), "the block keeps a value that it has set itself");
      });
    });
  }

  /** Such a branch has no opening, so the client's read begins the server's transaction. */
  @Test
  void readOnlyTransactionSwitchesSettings() {
    newRunner().run(context -> {
      App app = findApp(context);
      TransactionTemplate template = new TransactionTemplate(app.manager());
      template.setReadOnly(true);
      run(template, () -> {
        app.jdbi().useTransaction(handle -> {
          query(handle, SET);
          expectCount(2, handle);
        });
        assertEquals(0, app.countDocs());
      });
    });
  }

  @Test
  void restoredTimeoutKeepsTheLimit() {
    newRunner().run(context -> {
      App app = findApp(context);
      app.inTransaction(() -> {
        app.jdbi().useTransaction(handle -> handle.execute("SET LOCAL statement_timeout = '20s'"));
        new JdbcTemplate(context.getBean("bank_a", DataSource.class)).execute("SELECT 1");
        String timeout = app.jdbc().queryForObject("SHOW statement_timeout", String.class);
        assertNotEquals("0", timeout);
        assertNotEquals("20s", timeout);
      });
    });
  }

  /** The lock restarts the branch, which must repeat the end of the first transaction. */
  @Test
  void lockStillPrecedesTheSnapshot() {
    newRunner().run(context -> {
      App app = findApp(context);
      TransactionTemplate template = new TransactionTemplate(app.manager());
      template.setIsolationLevel(ISOLATION_REPEATABLE_READ);
      run(template, () -> {
        app.jdbi().useTransaction(handle -> handle.execute("SET LOCAL app.tenant = 2"));
        app.jdbi().useTransaction(handle -> {
          handle.execute("SET LOCAL lock_timeout = '50s'");
          handle.execute("LOCK TABLE " + DOCS + " IN SHARE MODE");
          expectCount(0, handle);
          assertEquals("50s", query(handle, "SHOW lock_timeout"));
        });
        assertEquals("0", app.jdbc().queryForObject("SHOW lock_timeout", String.class));
      });
    });
  }

  @Test
  void joinedWorkKeepsItsSettings() {
    compare(app -> {
      Jdbi.create(new TransactionAwareDataSourceProxy(app.pool()))
          .useTransaction(handle -> handle.execute("SET LOCAL app.tenant = 1"));
      assertEquals(1, app.countDocs());
      for (int propagation : List.of(PROPAGATION_REQUIRED, PROPAGATION_NESTED)) {
        TransactionTemplate template = new TransactionTemplate(app.manager());
        template.setPropagationBehavior(propagation);
        run(template, () -> app.jdbc().execute(SET));
        assertEquals(2, app.countDocs());
        app.jdbc().execute("SET LOCAL app.tenant = 1");
      }
      run(new TransactionTemplate(new JdbcTransactionManager(app.pool())),
          () -> app.jdbc().execute(SET));
      assertEquals(2, app.countDocs());
    });
  }

  @Test
  void requiresNewHasItsOwnSession() {
    compare(app -> {
      for (var manager : List.of(app.manager(), new JdbcTransactionManager(app.pool()))) {
        TransactionTemplate template = new TransactionTemplate(manager);
        template.setPropagationBehavior(PROPAGATION_REQUIRES_NEW);
        run(template, () -> app.jdbc().execute(SET));
        assertEquals(0, app.countDocs());
      }
    });
  }

  @Test
  void jtaTransactionsKeepSeparateSettings() {
    newRunner().run(context -> {
      App app = findApp(context);
      GavelJta jta = context.getBean(GavelJta.class);
      jta.begin();
      app.jdbc().execute(SET);
      var outer = jta.suspend();
      jta.begin();
      assertEquals(0, app.countDocs());
      jta.commit();
      jta.resume(outer);
      app.jdbi().useTransaction(handle -> handle.execute("SET LOCAL app.tenant = 1"));
      assertEquals(2, app.countDocs());
      jta.commit();
    });
  }

  @Test
  void commitOfABorrowedConnectionEndsItsSettings() {
    compare(app -> {
      try (Connection borrowed = app.pool().getConnection();
          Statement statement = borrowed.createStatement()) {
        borrowed.setAutoCommit(false);
        statement.execute(SET);
        statement.getConnection().commit();
        assertFalse(statement.executeQuery("TABLE " + DOCS).next());
        statement.execute(SET);
        borrowed.setAutoCommit(true);
        assertFalse(statement.executeQuery("TABLE " + DOCS).next());
      }
      DSL.using(app.pool(), SQLDialect.POSTGRES).transaction(inner -> {
        inner.dsl().execute(SET);
        assertEquals(0, app.countDocs());
        assertEquals(2L, inner.dsl().fetchValue(COUNT));
      });
      app.jdbi().useHandle(handle -> {
        query(handle.begin(), SET);
        handle.commit();
        expectCount(0, handle);
      });
      assertEquals(0, app.countDocs());
    });
  }

  @Entity(name = "docs")
  static class Doc {
    @Id String tenant;

    Doc() {}

    Doc(String tenant) {
      this.tenant = tenant;
    }
  }

  @Entity
  @Table(schema = "public", name = "ledger")
  static class Entry {
    @Id String transfer;
  }

  private static LocalContainerEntityManagerFactoryBean newFactory(DataSource pool) {
    var factory = new LocalContainerEntityManagerFactoryBean();
    factory.setDataSource(pool);
    factory.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
    factory.setManagedTypes(PersistenceManagedTypes.of(Doc.class.getName(), Entry.class.getName()));
    factory.setJpaPropertyMap(Map.of("hibernate.default_schema", System.getenv("SCHEMA"),
        "hibernate.cache.use_second_level_cache", "false"));
    return factory;
  }

  static class FactoryOfDocs {
    @Bean
    LocalContainerEntityManagerFactoryBean docs(@Qualifier("bank_b") DataSource pool) {
      return newFactory(pool);
    }
  }

  /** Runs a program within a JpaTransactionManager's transaction, and within gavel's. */
  private void compareJpa(BiConsumer<App, EntityManagerFactory> program) {
    var local = newFactory(plain);
    local.afterPropertiesSet();
    App without = new App(plain, new JpaTransactionManager(local.getObject()));
    without.inTransaction(() -> program.accept(without, local.getObject()));
    local.destroy();
    newRunner().withUserConfiguration(FactoryOfDocs.class).run(context -> {
      App app = findApp(context);
      app.inTransaction(() -> program.accept(app, context.getBean(EntityManagerFactory.class)));
    });
  }

  private static int countDocs(EntityManager session) {
    return ((Number) session.createNativeQuery(COUNT).getSingleResult()).intValue();
  }

  @Test
  void ownSessionEndsItsSettings() {
    compareJpa((app, factory) -> {
      try (EntityManager own = factory.createEntityManager()) {
        assertEquals(0, countDocs(own));
        own.getTransaction().begin();
        own.createNativeQuery(SET).getSingleResult();
        assertEquals(0, app.countDocs());
        assertEquals(2, countDocs(own));
        own.getTransaction().commit();
        assertEquals(0, countDocs(own));
        own.getTransaction().begin();
        assertEquals(0, countDocs(own));
        own.getTransaction().commit();
      }
      SessionFactory hibernate = factory.unwrap(SessionFactory.class);
      hibernate.inTransaction(session -> {
        session.doWork(connection -> connection.createStatement().execute(SET));
        assertEquals(2, countDocs(session));
      });
      assertEquals(0, app.countDocs());
      hibernate.inStatelessTransaction(
          session -> session.createNativeQuery(SET, String.class).getSingleResult());
      assertEquals(0, app.countDocs());
    });
  }

  /** The policy refuses a row of another tenant. */
  @Test
  void ownSessionFlushesWithItsSettings() {
    assertDoesNotThrow(() -> compareJpa((app, factory) -> {
      try (EntityManager own = factory.createEntityManager()) {
        app.jdbc().execute("SET CONSTRAINTS ALL IMMEDIATE"); // The trigger needs each tenant.
        for (String tenant : List.of("a" + System.nanoTime(), "b" + System.nanoTime())) {
          own.getTransaction().begin();
          own.createNativeQuery("SELECT set_config('app.tenant', ?, true)")
              .setParameter(1, tenant).getSingleResult();
          own.persist(new Doc(tenant));
          own.getTransaction().commit();
        }
      }
    }));
  }

  /** A session without local settings must flush too, or the next session misses its changes. */
  @Test
  void ownSessionFlushesAtItsCommit() {
    compareJpa((app, factory) -> {
      SessionFactory hibernate = factory.unwrap(SessionFactory.class);
      hibernate.inTransaction(session -> session.persist(newEntry()));
      assertEquals(1, app.jdbc().update("DELETE FROM public.ledger WHERE transfer = ?", entry));
    });
  }

  private Entry newEntry() {
    Entry row = new Entry();
    row.transfer = entry;
    return row;
  }

  /** Envers writes its audit rows in such an action. */
  @Test
  void ownSessionCompletesWithItsSettings() {
    List<Integer> counts = new ArrayList<>();
    compareJpa((app, factory) -> {
      try (EntityManager own = factory.createEntityManager()) {
        own.getTransaction().begin();
        own.createNativeQuery(SET).getSingleResult();
        BeforeTransactionCompletionProcess audit = session -> counts.add(session.doReturningWork(
            connection -> new JdbcTemplate(new SingleConnectionDataSource(connection, true))
                .queryForObject(COUNT, Integer.class)));
        Object queue = invokeMethod(own.unwrap(SessionImplementor.class), "getActionQueue");
        boolean isSix = Version.getVersionString().startsWith("6.");
        invokeMethod(queue, isSix ? "registerProcess" : "registerCallback", audit);
        own.getTransaction().commit();
      }
    });
    assertEquals(List.of(2, 2), counts);
  }

  @Test
  void secondJpaManagerKeepsItsSettings() {
    compareJpa((app, factory) -> {
      EntityManager shared = SharedEntityManagerCreator.createSharedEntityManager(factory);
      run(new TransactionTemplate(new JpaTransactionManager(factory)),
          () -> shared.createNativeQuery(SET).getSingleResult());
      assertEquals(2, app.countDocs());
    });
  }

  private static void setInOwnSession(ApplicationContext context) {
    try (EntityManager own = context.getBean(EntityManagerFactory.class).createEntityManager()) {
      own.getTransaction().begin();
      own.createNativeQuery(SET).getSingleResult();
      own.getTransaction().commit();
    }
  }
}
