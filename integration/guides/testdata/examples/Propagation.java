import java.util.Map;
import javax.sql.DataSource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionTemplate;

/** Nests transactions as methods with {@code @Transactional} do, and prints what is wrong with the end of each. */
public final class Propagation {
  public static void main(String[] args) {
    DataSource a = new DriverManagerDataSource(System.getenv("JDBC_A"));
    Gavel gavel = new Gavel(System.getenv("GAVEL_URL"));
    GavelTransactionManager manager = new GavelTransactionManager(gavel, Map.of("bank_a", a));
    TransactionTemplate outer = new TransactionTemplate(manager);
    outer.setIsolationLevel(TransactionDefinition.ISOLATION_SERIALIZABLE);
    TransactionTemplate separate = new TransactionTemplate(manager);
    separate.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
    JdbcTemplate bank = new JdbcTemplate(a);

    // The inner one fails, and the outer one hides that: all of it rolls back, but for the separate one.
    try {
      outer.execute(status -> {
        bank.update("INSERT INTO acct VALUES ('outer', 0)");
        separate.execute(s -> bank.update("INSERT INTO acct VALUES ('separate', 0)"));
        String level = bank.queryForObject("SHOW transaction_isolation", String.class);
        if (!"serializable".equals(level)) System.out.println("the outer transaction is " + level);
        try {
          new TransactionTemplate(manager).execute(s -> {
            throw new IllegalStateException("the inner one fails");
          });
        } catch (IllegalStateException e) {
          return null;
        }
        return null;
      });
      System.out.println("the outer transaction has committed");
    } catch (UnexpectedRollbackException e) {
      String found = String.join(" ", bank.queryForList("SELECT id FROM acct WHERE id <> 'alice'", String.class));
      if (!found.equals("separate")) System.out.println("there are the rows: " + found);
    }
  }
}
