package driver.jpa;

import driver.Settings;
import driver.TemplateWork;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Spring Data JPA with Hibernate in JTA mode. */
public final class JtaLibrary extends JpaLibrary {
  public JtaLibrary(Settings settings) {
    super(settings);
  }

  /** A JTA factory has no local transactions. */
  @Override
  public void local(String at, Body body) {
    new TransactionTemplate(new JdbcTransactionManager(banks.get(at)))
        .execute(status -> TemplateWork.run(body, new StarterWork()));
  }
}
