import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;
import io.github.gaveltx.Request;
import io.github.gaveltx.SqlStatement;
import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.spring.GavelAutoConfiguration;
import io.github.gaveltx.spring.GavelTransactionManager;
import java.sql.Connection;
import java.util.Map;
import javax.sql.DataSource;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.support.TransactionTemplate;

/** The ways to make a transfer with gavel. */
final class GavelLines {
  static Worker.Transfer connectClient(Worker.Target target) {
    Gavel gavel = newClient(target);
    DataSource a = openPool(target.urlA(), target.poolSize());
    DataSource b = openPool(target.urlB(), target.poolSize());
    int retries = Integer.parseInt(System.getenv().getOrDefault("WORKER_RETRIES", "0"));
    Options one = Options.over("bank_a").withRetries(retries);
    Options both = Options.over("bank_a", target.nameB()).withRetries(retries);
    return (account, databases) -> gavel.transaction(databases == 2 ? both : one, tx -> {
      Connection first = tx.join("bank_a", a);
      Worker.add(first, account, -1);
      Worker.add(databases == 2 ? tx.join(target.nameB(), b) : first, account + 1, 1);
      return null;
    });
  }

  static Worker.Transfer connectJta(Worker.Target target) {
    GavelJta manager = new GavelJta(newClient(target));
    return Worker.newJtaTransfer(manager,
        manager.dataSource("bank_a", openPool(target.urlA(), target.poolSize())),
        manager.dataSource("bank_b", openPool(target.urlB(), target.poolSize())));
  }

  static Worker.Transfer connectSpring(Worker.Target target) {
    var context = new AnnotationConfigApplicationContext();
    context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("target", Map.of(
        "gavel.address", target.coordinators(),
        "gavel.databases.bank_a.url", target.urlA(), "gavel.databases.bank_b.url", target.urlB(),
        "gavel.databases.bank_a.hikari.maximum-pool-size", target.poolSize(),
        "gavel.databases.bank_b.hikari.maximum-pool-size", target.poolSize())));
    context.register(GavelAutoConfiguration.class);
    context.refresh();
    var template = new TransactionTemplate(context.getBean(GavelTransactionManager.class));
    var a = new JdbcTemplate(context.getBean("bank_a", DataSource.class));
    var b = new JdbcTemplate(context.getBean("bank_b", DataSource.class));
    String add = "UPDATE acct SET bal = bal + ? WHERE id = ?";
    return (account, databases) -> template.executeWithoutResult(status -> {
      a.update(add, -1L, account);
      (databases == 2 ? b : a).update(add, 1L, account + 1);
    });
  }

  static Worker.Transfer connectGroup(Worker.Target target) {
    Gavel gavel = newClient(target);
    String add = "UPDATE acct SET bal = bal + $1 WHERE id = $2";
    return (account, databases) -> gavel.execute(Request.of(
        SqlStatement.at("bank_a", add, -1L, account).expectRows(1),
        SqlStatement.at("bank_b", add, 1L, account + 1).expectRows(1)).withGroup(true));
  }

  private static Gavel newClient(Worker.Target target) {
    return Gavel.configure().address(target.coordinators().split(",")).build();
  }

  private static DataSource openPool(String url, int size) {
    HikariDataSource pool = new HikariDataSource();
    pool.setJdbcUrl(url);
    pool.setMaximumPoolSize(size);
    return pool;
  }
}
