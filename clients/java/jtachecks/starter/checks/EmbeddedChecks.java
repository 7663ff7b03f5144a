package checks;

import static checks.BootChecks.template;
import static checks.BootChecks.writeBoth;
import static checks.SpringChecks.expectAdvice;
import static org.junit.jupiter.api.Assertions.assertEquals;

import io.github.gaveltx.spring.GavelAutoConfiguration;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionTemplate;

/** Tests on H2 and HSQLDB. */
final class EmbeddedChecks {
  private final ApplicationContextRunner runner = new ApplicationContextRunner()
      .withUserConfiguration(GavelAutoConfiguration.class).withPropertyValues(
          "gavel.databases.bank_a.url=jdbc:h2:mem:a",
          "gavel.databases.bank_b.url=jdbc:hsqldb:mem:b", "gavel.databases.bank_b.username=SA");

  @Test
  void testModeCommitsAndRollsBackBoth() {
    runner.withPropertyValues("gavel.test-mode=true").run(context -> {
      List<JdbcTemplate> banks = context.getBeansOfType(DataSource.class).values().stream()
          .map(JdbcTemplate::new).toList();
      banks.forEach(bank -> bank.execute("CREATE TABLE ledger (transfer varchar(20))"));
      TransactionTemplate nested = template(context);
      nested.setPropagationBehavior(TransactionDefinition.PROPAGATION_NESTED);
      nested.setIsolationLevel(TransactionDefinition.ISOLATION_SERIALIZABLE);
      Runnable decline = () -> nested.executeWithoutResult(status -> {
        writeBoth(context, "declined");
        status.setRollbackOnly();
      });
      decline.run();
      template(context).executeWithoutResult(status -> {
        writeBoth(context, "paid");
        decline.run();
      });
      assertEquals(List.of("paid", "paid"), banks.stream()
          .map(bank -> bank.queryForObject("SELECT * FROM ledger", String.class)).toList());
    });
  }

  @Test
  void refusalNamesTestMode() {
    runner.run(context -> expectAdvice("test mode",
        () -> template(context).executeWithoutResult(status -> writeBoth(context, "refused"))));
  }
}
