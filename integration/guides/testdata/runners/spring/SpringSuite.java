import javax.sql.DataSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.context.annotation.Configuration;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.test.context.ContextConfiguration;
import org.springframework.test.context.TestContextManager;
import org.springframework.test.context.TestPropertySource;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Loads a test's context as Spring's extension for JUnit does, and moves money in it. */
@ContextConfiguration
@TestPropertySource(properties = {
  "gavel.databases.bank_a.url=${ADMIN_A}", "gavel.databases.bank_b.url=${ADMIN_B}"})
class SpringSuite extends CoordinatedTest {
  @Configuration
  @ImportAutoConfiguration(io.github.gaveltx.spring.GavelAutoConfiguration.class)
  static class Application {}

  @Autowired PlatformTransactionManager manager;
  @Autowired @Qualifier("bank_a") DataSource a;
  @Autowired @Qualifier("bank_b") DataSource b;

  public static void main(String[] args) throws Exception {
    SpringSuite test = new SpringSuite();
    new TestContextManager(SpringSuite.class).prepareTestInstance(test);
    new TransactionTemplate(test.manager).executeWithoutResult(status -> {
      new JdbcTemplate(test.a).update("UPDATE acct SET bal = bal - 1");
      new JdbcTemplate(test.b).update("UPDATE acct SET bal = bal + 1");
    });
  }
}
