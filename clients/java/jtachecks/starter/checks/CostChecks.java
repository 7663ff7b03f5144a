package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.github.gaveltx.Gavel;
import io.github.gaveltx.spring.GavelAutoConfiguration;
import jakarta.persistence.EntityManagerFactory;
import java.util.List;
import java.util.Set;
import javax.sql.DataSource;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.test.util.ReflectionTestUtils;
import org.springframework.transaction.support.TransactionTemplate;
import shop.Shop;

/** Pins the statements and timers of a transaction at one database. The program's are lowercase. */
final class CostChecks extends Checks {
  private static final String TIMED_WRITER =
      "BEGIN DECLARE SELECT select | update | SET CLOSE COMMIT |";
  private static final String TIMED_READER = "BEGIN SET SELECT select | ROLLBACK |";

  private static ApplicationContextRunner configure(String... settings) {
    return new ApplicationContextRunner()
        .withUserConfiguration(GavelAutoConfiguration.class, BootChecks.FactoryOfBank.class)
        .withPropertyValues(settings).withPropertyValues(
            "gavel.databases.bank_b.hikari.maximum-pool-size=1",
            "gavel.databases.bank_b.url=" + B + "&sslmode=disable&socketFactory=checks.WireLog");
  }

  @BeforeEach
  void openAccount() {
    new JdbcTemplate(new DriverManagerDataSource(B))
        .update("INSERT INTO acct VALUES (?, 0)", entry);
  }

  private static String record(TransactionTemplate template, Runnable work) {
    WireLog.WORDS.clear();
    template.executeWithoutResult(status -> work.run());
    return String.join(" ", WireLog.WORDS);
  }

  /** Returns the statements of a writer and of a reader. */
  private List<String> recordJpa(ApplicationContext context, TransactionTemplate template) {
    var accounts = SharedEntityManagerCreator
        .createSharedEntityManager(context.getBean(EntityManagerFactory.class));
    template.setReadOnly(false);
    String writer = record(template, () -> accounts.find(Shop.Account.class, entry).bal++);
    template.setReadOnly(true);
    return List.of(writer, record(template, () -> accounts.find(Shop.Account.class, entry)));
  }

  @Test
  void oneDatabaseAddsOnlyTheGuard() {
    String reader = "BEGIN READ ONLY select | COMMIT |";
    configure("gavel.independent=entries").run(context -> assertEquals(
        List.of("BEGIN select | update | COMMIT |", reader), recordJpa(context,
            new TransactionTemplate(
                new JpaTransactionManager(context.getBean(EntityManagerFactory.class))))));
    configure().run(context -> {
      TransactionTemplate template = BootChecks.template(context);
      assertEquals(List.of("BEGIN DECLARE select | update | CLOSE COMMIT |", reader),
          recordJpa(context, template));
      JdbcTemplate jdbc = new JdbcTemplate(context.getBean(DataSource.class));
      jdbc.setMaxRows(1);
      assertEquals(reader, record(template, () -> jdbc.execute("select 1")));
      // The first timer would start a thread.
      Object background = ReflectionTestUtils.getField(context.getBean(Gavel.class), "background");
      assertEquals(Set.of(), ReflectionTestUtils.getField(background, "threads"));

      template.setTimeout(120);
      assertEquals(List.of(TIMED_WRITER, TIMED_READER), recordJpa(context, template));
    });
  }

  @Test
  void defaultTimeoutSetsLimitsFromTheStart() {
    configure("spring.transaction.default-timeout=120").run(context -> assertEquals(
        List.of(TIMED_WRITER, TIMED_READER), recordJpa(context, BootChecks.template(context))));
  }
}
