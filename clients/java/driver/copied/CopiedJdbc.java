import com.zaxxer.hikari.HikariDataSource;
import driver.JdbcWork;
import driver.Library;
import driver.Settings;
import driver.Step;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Map;

/** The file to copy, Gavel.java, with raw connections. */
@SuppressWarnings("deprecation")
public class CopiedJdbc implements Library {
  final Gavel gavel;
  final Map<String, HikariDataSource> pools;

  public CopiedJdbc(Settings settings) {
    gavel = new Gavel(settings.patience(), settings.urls())
        .withGlobalIsolation(settings.globalIsolation());
    pools = settings.newPools();
  }

  Gavel clientFor(Step step) {
    String level = step.text("global_isolation");
    return level.isEmpty() ? gavel : gavel.withGlobalIsolation(level);
  }

  @Override
  public String version() {
    return org.postgresql.Driver.class.getPackage().getImplementationVersion();
  }

  @Override
  public void transaction(Step step, Body body) throws Exception {
    try (Connection a = pools.get("bank_a").getConnection();
        Connection b = pools.get("bank_b").getConnection();
        Gavel.Transaction tx =
            clientFor(step).begin(step.millis("timeout_ms"), "bank_a", "bank_b")) {
      if (!step.text("isolation").isEmpty()) {
        a.setTransactionIsolation(step.isolation());
        b.setTransactionIsolation(step.isolation());
      }
      if (step.text("variant").equals("set-before")) {
        a.setAutoCommit(false);
        new JdbcWork(Map.of("bank_a", a)).sql("bank_a", "SET LOCAL lock_timeout = '77s'");
      }
      if (step.text("variant").equals("level-before")) {
        a.setAutoCommit(false);
        new JdbcWork(Map.of("bank_a", a))
            .sql("bank_a", "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ");
      }
      tx.join("bank_a", a);
      tx.join("bank_b", switch (step.text("variant")) {
        case "", "set-before", "level-before" -> b;
        case "one-connection" -> a;
        default -> JdbcWork.stranger(step.text("variant"));
      });
      body.run(new JdbcWork(Map.of("bank_a", a, "bank_b", b)));
      tx.commit();
    }
  }

  @Override
  public void local(String at, Body body) throws Exception {
    JdbcWork.local(pools.get(at), at, body);
  }

  @Override
  public boolean isRetryable(Throwable error) {
    if (error instanceof SQLException sql) {
      return String.valueOf(sql.getSQLState()).startsWith("40");
    }
    return error != null && isRetryable(error.getCause());
  }
}
