import java.util.Map;
import javax.sql.DataSource;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.HeuristicCompletionException;
import org.springframework.transaction.TransactionException;
import org.springframework.transaction.support.TransactionTemplate;

/**
 * Moves money between two databases as one transaction of Spring. TransferJdbc.java says how to run it, what it needs, and
 * what its exit codes mean.
 */
@SuppressWarnings("deprecation")
public final class TransferSpring {
  public static void main(String[] args) {
    DataSource a = new DriverManagerDataSource(System.getenv("JDBC_A"));
    DataSource b = new DriverManagerDataSource(System.getenv("JDBC_B"));
    Gavel gavel = new Gavel(System.getenv("GAVEL_URL").split(","));
    TransactionTemplate template =
        new TransactionTemplate(new GavelTransactionManager(gavel, Map.of("bank_a", a, "bank_b", b)));
    long amount = Long.parseLong(args[2]);
    try {
      template.execute(status -> {
        add(new JdbcTemplate(a), args[0], -amount);
        add(new JdbcTemplate(b), args[1], amount);
        return null;
      });
      System.out.println("moved " + amount + " from " + args[0] + " to " + args[1]);
    } catch (HeuristicCompletionException e) {
      System.err.println(e.getMessage());
      System.exit(5);
    } catch (DataAccessException | TransactionException | IllegalArgumentException e) {
      System.err.println("not moved: " + e.getMessage());
      System.exit(1);
    }
  }

  static void add(JdbcTemplate bank, String account, long amount) {
    if (bank.update("UPDATE acct SET bal = bal + ? WHERE id = ?", amount, account) != 1) {
      throw new IllegalArgumentException("there is no account " + account);
    }
  }
}
