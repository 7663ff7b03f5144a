import driver.JdbcWork;
import driver.Settings;
import driver.Step;
import driver.TemplateWork;
import java.util.Map;
import java.util.TreeMap;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;
import org.springframework.transaction.support.TransactionTemplate;

/** The file to copy, GavelTransactionManager.java, with JdbcTemplate. */
@SuppressWarnings("deprecation")
public final class CopiedSpring extends CopiedJdbc {
  public CopiedSpring(Settings settings) {
    super(settings);
  }

  @Override
  public void transaction(Step step, Body body) {
    Map<String, DataSource> banks = new TreeMap<>(pools);
    if (!step.text("variant").isEmpty()) {
      banks.put("bank_b",
          new SingleConnectionDataSource(JdbcWork.stranger(step.text("variant")), false));
    }
    TransactionTemplate template =
        new TransactionTemplate(new GavelTransactionManager(clientFor(step), banks));
    template.setTimeout((int) step.millis("timeout_ms").toSeconds());
    if (!step.text("isolation").isEmpty()) {
      template.setIsolationLevel(step.isolation());
    }
    template.execute(status -> TemplateWork.run(body, new TemplateWork(banks)));
  }
}
