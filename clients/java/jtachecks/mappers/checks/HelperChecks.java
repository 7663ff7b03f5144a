package checks;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.jta.GavelJta;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.util.List;
import java.util.concurrent.FutureTask;
import java.util.stream.Stream;
import javax.sql.DataSource;
import net.ttddyy.dsproxy.support.ProxyDataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.jdbi.v3.core.statement.StatementException;
import org.jdbi.v3.sqlobject.statement.SqlQuery;
import org.jdbi.v3.sqlobject.statement.SqlUpdate;
import org.jdbi.v3.sqlobject.transaction.Transaction;
import org.junit.jupiter.api.Test;
import org.postgresql.PGConnection;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.jdbc.core.ConnectionCallback;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Helpers that borrow their own connections. integration/clients also generates such programs. */
final class HelperChecks extends Comparisons {
  private static final ThreadLocal<String> TENANT = ThreadLocal.withInitial(() -> "");
  private static final String STAGE = "CREATE TEMP TABLE IF NOT EXISTS staged (n int) ON COMMIT ";

  /** Runs texts, and returns the first value of the last text, or null. */
  private static String send(Connection connection, String... texts) throws SQLException {
    try (Statement statement = connection.createStatement()) {
      for (String text : texts) {
        statement.execute(text);
      }
      ResultSet rows = statement.getResultSet();
      return rows != null && rows.next() ? rows.getString(1) : null;
    }
  }

  private static Connection begin(App app) throws SQLException {
    Connection connection = app.pool().getConnection();
    connection.setAutoCommit(false);
    return connection;
  }

  /** Runs texts in a helper's transaction. */
  private static String commit(App app, String... texts) throws SQLException {
    try (Connection connection = begin(app)) {
      String value = send(connection, texts);
      connection.commit();
      return value;
    }
  }

  private static void withGavel(Program program) {
    newRunner().run(context -> program.run(findApp(context)));
  }

  /** JobRunr uses its connection in this way. */
  @Test
  void committedWorkFollowsTheOuterTransaction() {
    newRunner().run(context -> {
      App app = findApp(context);
      Program enqueue = unused -> {
        BootChecks.writeBoth(context, entry);
        try (Connection connection = begin(app)) {
          write(connection, entry + "-job");
          connection.commit();
          connection.rollback();
          connection.setAutoCommit(true);
        }
      };
      app.inTransaction(() -> enqueue.run(app));
      assertEquals("ab b", where(entry) + " " + where(entry + "-job"));
      assertThrows(ArithmeticException.class, () -> app.inTransaction(() -> {
        enqueue.run(app);
        throw new ArithmeticException();
      }));
      assertEquals("", where(entry) + where(entry + "-job"));
    });
  }

  @Test
  void rollbackAfterAWriteFailsEverything() {
    withGavel(app -> {
      expectRefusal(app, "ROLLBACK after \"INSERT", () -> assertThrows(ArithmeticException.class,
          () -> app.jdbi().useTransaction(handle -> {
            write(handle.getConnection(), entry);
            throw new ArithmeticException();
          })));
      expectRefusal(app, "without a commit", () -> {
        try (Connection connection = begin(app)) {
          write(connection, entry);
        }
      });
      assertEquals("", where(entry));
    });
  }

  @Test
  void rollbackAfterReadsEndsOnlyTheHelper() {
    compare(app -> {
      try (Connection connection = begin(app)) {
        assertEquals("2", send(connection, SET, COUNT));
        connection.rollback();
        assertEquals("0", send(connection, COUNT));
      }
    });
  }

  /** Only a volatile function can write. */
  @Test
  void rollbackDependsOnTheFunctions() {
    String query = "SELECT to_char(now(), 'YYYY') FROM generate_series(1, 1) AS numbers(n)";
    assertDoesNotThrow(() -> compare(app -> {
      try (Connection connection = begin(app)) {
        send(connection, query);
        connection.rollback();
        send(connection, query);
      }
    }));
    withGavel(app -> expectRefusal(app, "ROLLBACK after \"SELECT lo_creat", () -> {
      try (Connection connection = begin(app)) {
        send(connection, "SELECT lo_creat(-1)", query);
        connection.rollback();
      }
    }));
  }

  interface Reports {
    @Transaction(readOnly = true)
    @SqlQuery("SELECT 1")
    int read();

    @Transaction(readOnly = true)
    @SqlUpdate("DELETE FROM ledger WHERE false")
    void write();
  }

  @Test
  void readOnlyEndsWithTheHelper() {
    assertDoesNotThrow(() -> compare(app -> {
      app.countDocs();
      Reports reports = app.jdbi().onDemand(Reports.class);
      assertEquals(1, reports.read());
      var refusal = assertThrows(StatementException.class, reports::write);
      assertEquals("25006", ((SQLException) refusal.getCause()).getSQLState());
      commit(app, "DELETE FROM ledger WHERE false");
    }));
  }

  @Test
  void springCannotCommit() {
    withGavel(app -> {
      expectRefusal(app, "COMMIT", () -> app.jdbc().execute((ConnectionCallback<Object>) shared -> {
        write(shared, entry);
        shared.commit();
        return null;
      }));
      // This manager does not find the holder that gavel has bound for the bean.
      App other = new App(new DelegatingDataSource(app.pool()), null);
      expectRefusal(app, "second transaction manager", () ->
          run(new TransactionTemplate(new JdbcTransactionManager(other.pool())), other::countDocs));
    });
  }

  /** Under JTA, a program may leave the mode of such a pool alone, and never call commit. */
  @Test
  void poolWithoutAutoCommitKeepsUncommittedWork() {
    newRunner().withPropertyValues("gavel.databases.bank_b.hikari.auto-commit=false")
        .run(context -> {
          App app = findApp(context);
          app.inTransaction(() -> {
            try (Connection connection = app.pool().getConnection()) {
              send(connection, SET);
              connection.commit();
              assertEquals("0", send(connection, COUNT));
              send(connection, SET);
              write(connection, entry);
            }
            assertEquals(2, app.countDocs());
          });
          assertEquals("b", where(entry));
        });
  }

  @Test
  void hiddenSettingEnds() {
    compare(app -> {
      for (String text : List.of("SELECT " + DOCS + "_tenant('2')",
          "DO $$BEGIN PERFORM set_config('app.tenant', '2', true); END$$",
          "SELECT set_config('app.' || 'tenant', '2', true)")) {
        assertEquals("2", commit(app, text, COUNT), text);
        assertEquals(0, app.countDocs(), text);
      }
    });
  }

  /** PL/pgSQL stands for an extension that a new session has not loaded. */
  @Test
  void extensionKeepsItsDefault() {
    withGavel(app -> assertDoesNotThrow(() -> app.inTransaction(() -> {
      commit(app, "SET LOCAL plpgsql.print_strict_params = on", "DO $$BEGIN END$$");
      assertEquals("off", commit(app, "SHOW plpgsql.print_strict_params"));
    })));
  }

  @Test
  void sessionSettingIsPrivate() {
    withGavel(app -> app.inTransaction(() -> {
      try (Connection idle = app.pool().getConnection()) {
        assertEquals("0", send(idle, COUNT));
        try (Connection first = app.pool().getConnection()) {
          send(first, "SET app.tenant = 1");
          try (Connection second = app.pool().getConnection()) {
            assertEquals("2", send(second, "SET app.tenant = 2", COUNT));
            assertEquals("1", send(first, COUNT));
            assertEquals(0, app.countDocs());
          }
        }
        assertEquals(1, app.countDocs());
        assertEquals("0", send(idle, COUNT));
      }
    }));
  }

  private static DataSource withTenants(DataSource pool) {
    return new DelegatingDataSource(pool) {
      @Override
      public Connection getConnection() throws SQLException {
        Connection connection = super.getConnection();
        send(connection, "SET app.tenant = '" + TENANT.get() + "'");
        return connection;
      }
    };
  }

  /** The wrapper is above gavel's DataSource, below it, below a tracer, or an aspect. */
  @Test
  void wrapperSetsEachTenant() {
    newRunner().run(context -> {
      App app = findApp(context);
      GavelJta jta = context.getBean(GavelJta.class);
      DataSource hook = withTenants(new DriverManagerDataSource(B));
      ProxyFactory bean = new ProxyFactory(new ProxyDataSource(hook));
      bean.setProxyTargetClass(true);
      ProxyFactory aspect = new ProxyFactory(new DriverManagerDataSource(B));
      aspect.setProxyTargetClass(true);
      aspect.addAdvice((MethodInterceptor) call ->
          call.getMethod().getName().equals("getConnection")
              ? hook.getConnection()
              : call.proceed());
      for (DataSource pool : List.of(withTenants(app.pool()), jta.dataSource("bank_b", hook),
          jta.dataSource("bank_b", (DataSource) aspect.getProxy()),
          jta.dataSource("bank_b", (DataSource) bean.getProxy()))) {
        App tenants = new App(pool, app.manager());
        for (boolean isBlockFirst : List.of(true, false)) {
          tenants.inTransaction(() -> {
            TENANT.set("1");
            assertEquals(1, isBlockFirst ? tenants.countDocs() : 1);
            for (String tenant : List.of("2", "0", "2")) {
              TENANT.set(tenant);
              assertEquals(tenant, commit(tenants, COUNT));
            }
            TENANT.set("1");
            assertEquals(1, tenants.countDocs());
          });
        }
      }
    });
  }

  /** The application's DataSource is between gavel's and a pool of the given size. */
  private static void withTenantPool(int size, Program program) {
    newRunner().run(context -> {
      try (HikariDataSource pool = new HikariDataSource()) {
        pool.setJdbcUrl(B);
        pool.setMaximumPoolSize(size);
        program.run(new App(context.getBean(GavelJta.class).dataSource("bank_b", withTenants(pool)),
            findApp(context).manager()));
      }
    });
  }

  /** Without gavel, each caller holds one connection at a time. */
  @Test
  void tenantPoolServesMoreCallersThanItHasConnections() {
    withTenantPool(2, app -> {
      List<FutureTask<Object>> callers = Stream.of("1", "2", "1", "2").map(tenant ->
          new FutureTask<Object>(() -> app.inTransaction(() -> {
            TENANT.set("0");
            commit(app, "SELECT pg_sleep(0.2)");
            TENANT.set(tenant);
            assertEquals(tenant, commit(app, COUNT));
          }), null)).toList();
      callers.forEach(caller -> new Thread(caller).start());
      callers.forEach(caller -> assertDoesNotThrow(() -> caller.get()));
    });
  }

  @Test
  void tenantPoolWithOneConnectionIsRefused() {
    withTenantPool(1, app -> expectRefusal(app, "needs a second one", () -> {
      commit(app, COUNT);
      commit(app, COUNT);
    }));
    assertFalse(Thread.interrupted());
  }

  @Test
  void objectsEndWithTheCommit() {
    withGavel(app -> {
      for (String clause : List.of("DROP", "DELETE ROWS")) {
        assertDoesNotThrow(() -> app.inTransaction(() -> {
          for (String amount : List.of("20", "10")) {
            assertEquals(amount, commit(app, STAGE + clause, "DECLARE page CURSOR FOR SELECT 1",
                "INSERT INTO staged VALUES (" + amount + ")", "SELECT sum(n) FROM staged"));
          }
        }));
      }
    });
  }

  @Test
  void nestedHelperCannotShareObjects() {
    withGavel(app -> {
      expectRefusal(app, "the temporary table staged", () -> {
        try (Connection outer = begin(app)) {
          send(outer, STAGE + "DROP");
          commit(app, STAGE + "DROP");
        }
      });
      expectRefusal(app, "the modes of the constraints", () -> {
        app.jdbc().execute("SET CONSTRAINTS ALL DEFERRED");
        commit(app, "SET CONSTRAINTS ALL IMMEDIATE");
      });
    });
  }

  @Test
  void leftoverRowsAreRefused() {
    newRunner().run(context -> {
      try (HikariDataSource pool = new HikariDataSource()) {
        pool.setJdbcUrl(B);
        pool.setConnectionInitSql(STAGE + "DELETE ROWS");
        pool.setMaximumPoolSize(1);
        App app = new App(context.getBean(GavelJta.class).dataSource("bank_b", pool),
            findApp(context).manager());
        expectRefusal(app, "has left rows", () -> {
          commit(app, "INSERT INTO staged VALUES (1)");
          commit(app, "INSERT INTO staged VALUES (1)");
        });
      }
    });
  }

  @Test
  void savepointCannotUndoOthers() {
    withGavel(app -> expectRefusal(app, "would also undo \"INSERT", () -> {
      try (Connection outer = begin(app)) {
        Savepoint savepoint = outer.setSavepoint();
        commit(app, "INSERT INTO ledger VALUES ('" + entry + "')");
        outer.rollback(savepoint);
        outer.commit();
      }
    }));
  }

  @Test
  void foreignValueIsRefused() {
    withGavel(app -> expectRefusal(app, "the value of another helper", () -> {
      app.jdbc().execute("CREATE TEMP TABLE numbered (id serial) ON COMMIT DROP");
      try (Connection outer = begin(app)) {
        send(outer, "INSERT INTO numbered DEFAULT VALUES", "SELECT lastval()");
        commit(app, "INSERT INTO numbered DEFAULT VALUES");
        send(outer, "SELECT lastval()");
        outer.commit();
      }
    }));
  }

  @Test
  void sharedSequenceIsRefused() {
    String create = "CREATE TEMP SEQUENCE shared; CREATE TEMP TABLE one (id int DEFAULT "
        + "nextval('shared')); CREATE TEMP TABLE two (LIKE one INCLUDING DEFAULTS)";
    for (String text : List.of("INSERT INTO two DEFAULT VALUES", "SELECT nextval('shared')")) {
      withGavel(app -> expectRefusal(app, "the value of another helper", () -> {
        app.jdbc().execute(create);
        try (Connection outer = begin(app)) {
          send(outer, "INSERT INTO one DEFAULT VALUES", "SELECT currval('shared')");
          commit(app, text);
          send(outer, "UPDATE one SET id = id", "SELECT currval('shared')");
          throw new AssertionError("expected a refusal");
        }
      }));
    }
  }

  @Test
  void repeatedAttemptIsRefused() {
    String lock = "SELECT FROM " + DOCS + " FOR UPDATE ";
    withGavel(app -> {
      for (String text : List.of(lock + "SKIP LOCKED", lock + "NOWAIT",
          "SELECT pg_try_advisory_xact_lock(7)", "SELECT pg_try_advisory_lock(8)")) {
        expectRefusal(app, "would not notice the locks", () -> {
          try (Connection outer = begin(app)) {
            send(outer, text, text);
            commit(app, text);
            outer.commit();
          }
        });
      }
    });
  }

  @Test
  void attemptAtAFreeLockPasses() {
    String next = "SELECT FROM " + DOCS + " FOR UPDATE SKIP LOCKED";
    withGavel(app -> app.inTransaction(() -> {
      try (Connection outer = begin(app)) {
        send(outer, next, "SELECT pg_advisory_lock(11)");
        assertEquals("t", commit(app, "SELECT pg_try_advisory_xact_lock(12)"));
        send(outer, "SELECT pg_advisory_unlock(11)");
        outer.commit();
        assertEquals("t", commit(app, next, "SELECT pg_try_advisory_xact_lock(11)"));
      }
    }));
  }

  /** The role guest may not read the catalog. The sleep makes the next statement read it. */
  @Test
  void deniedCatalogKeepsItsEarlierResult() {
    String function = DOCS + "_lock()";
    new JdbcTemplate(plain).execute("CREATE FUNCTION " + function + " RETURNS void "
        + "LANGUAGE plpgsql AS $$BEGIN PERFORM FROM " + DOCS + " FOR UPDATE; END$$");
    withGavel(app -> expectRefusal(app, "would not notice the locks", () -> {
      commit(app, "SELECT 1", "SET LOCAL ROLE guest", "SELECT pg_sleep(1.1)", "SELECT 2");
      try (Connection outer = begin(app)) {
        send(outer, "SELECT " + function);
        commit(app, "SELECT FROM " + DOCS + " FOR UPDATE NOWAIT");
        outer.commit();
      }
    }));
  }

  @Test
  void rollbackAfterUnwrapFailsEverything() {
    withGavel(app -> {
      for (boolean rollsBack : List.of(true, false)) {
        expectRefusal(app, "after \"unwrap", () -> {
          try (Connection connection = app.pool().getConnection()) {
            Connection driver = (Connection) connection.unwrap(PGConnection.class);
            connection.setAutoCommit(false);
            if (rollsBack) {
              connection.commit();
            }
            write(driver, entry);
            if (rollsBack) {
              connection.rollback();
            }
          }
        });
      }
      assertEquals("", where(entry));
    });
  }

  @Test
  void transactionOnALazyProxyIsRefused() {
    withGavel(app -> {
      App lazy = new App(new LazyConnectionDataSourceProxy(app.pool()), app.manager());
      lazy.inTransaction(() -> {
        assertEquals(0, lazy.countDocs());
        lazy.jdbi().useHandle(handle -> write(handle.getConnection(), entry));
      });
      assertEquals("b", where(entry));
      expectRefusal(lazy, "LazyConnectionDataSourceProxy", () -> lazy.jdbi().useHandle(handle -> {
        handle.execute(COUNT);
        handle.useTransaction(inner -> inner.execute(SET));
      }));
    });
  }

  @Test
  void idleHolderFailsTheWait() {
    withGavel(app -> expectRefusal(app, "waits for the helper that has sent \"SELECT", () -> {
      try (Connection holder = begin(app); Connection other = app.pool().getConnection()) {
        send(holder, "SELECT FROM " + DOCS + " FOR UPDATE");
        FutureTask<String> task = new FutureTask<>(() -> send(other, "DELETE FROM " + DOCS));
        new Thread(task).start();
        task.get();
      }
    }));
  }
}
