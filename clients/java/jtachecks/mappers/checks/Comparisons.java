package checks;

import com.zaxxer.hikari.HikariDataSource;
import java.util.List;
import javax.sql.DataSource;
import org.jdbi.v3.core.Jdbi;
import org.jdbi.v3.sqlobject.SqlObjectPlugin;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.function.Executable;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** The base of the checks that run a program with and without gavel, under row security. */
abstract class Comparisons extends Checks {
  static final String DOCS = System.getenv("SCHEMA") + ".docs";
  static final String SET = "SELECT set_config('app.tenant', '2', true)";
  static final String COUNT = "SELECT count(*) FROM " + DOCS;

  final HikariDataSource plain = new HikariDataSource();

  /** An application's pool, with the manager of its outer transactions. */
  record App(DataSource pool, PlatformTransactionManager manager) {
    Jdbi jdbi() {
      return Jdbi.create(pool).installPlugin(new SqlObjectPlugin());
    }

    JdbcTemplate jdbc() {
      return new JdbcTemplate(pool);
    }

    int countDocs() {
      return jdbc().queryForObject(COUNT, Integer.class);
    }

    void inTransaction(Executable work) {
      run(new TransactionTemplate(manager), work);
    }
  }

  interface Program {
    void run(App app) throws Throwable;
  }

  /** Tenant 1 has one row, and tenant 2 has two. The trigger must see the row of its insert. */
  @BeforeAll
  void createDocs() {
    plain.setJdbcUrl(B);
    plain.setMinimumIdle(0);
    new JdbcTemplate(plain).execute("""
        DROP TABLE IF EXISTS docs; DROP FUNCTION IF EXISTS docs_check, docs_tenant;
        CREATE FUNCTION docs_tenant(text) RETURNS text LANGUAGE sql
          AS $$SELECT set_config('app.tenant', $1, true)$$;
        CREATE TABLE docs (tenant text); INSERT INTO docs VALUES (1), (2), (2);
        ALTER TABLE docs ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
        CREATE POLICY own ON docs USING (tenant = current_setting('app.tenant', true));
        CREATE FUNCTION docs_check() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
          IF NOT EXISTS (SELECT FROM docs WHERE tenant = NEW.tenant) THEN
            RAISE 'the trigger has lost its tenant'; END IF; RETURN NULL; END$$;
        CREATE CONSTRAINT TRIGGER checked AFTER INSERT ON docs INITIALLY DEFERRED
          FOR EACH ROW EXECUTE FUNCTION docs_check()""".replace("docs", DOCS));
  }

  @AfterAll
  void closePool() {
    plain.close();
  }

  static void run(TransactionTemplate template, Executable work) {
    template.executeWithoutResult(status -> {
      try {
        work.execute();
      } catch (RuntimeException | Error e) {
        throw e;
      } catch (Throwable e) {
        throw new IllegalStateException(e);
      }
    });
  }

  static ApplicationContextRunner newRunner() {
    return new BootChecks().runner;
  }

  static App findApp(ApplicationContext context) {
    return new App(context.getBean("bank_b", DataSource.class),
        context.getBean(PlatformTransactionManager.class));
  }

  /** Runs a program within a transaction: without gavel, with gavel, and in test mode. */
  void compare(Program program) {
    App without = new App(plain, new JdbcTransactionManager(plain));
    without.inTransaction(() -> program.run(without));
    for (var runner : List.of(newRunner(),
        newRunner().withPropertyValues("gavel.test-mode=true"))) {
      runner.run(context -> {
        App app = findApp(context);
        app.inTransaction(() -> program.run(app));
        app.inTransaction(() -> {
          BootChecks.writeBoth(context, entry + System.nanoTime());
          program.run(app);
        });
      });
    }
  }

  static void expectRefusal(App app, String reason, Executable work) {
    SpringChecks.expectAdvice(reason, () -> app.inTransaction(work));
  }
}
