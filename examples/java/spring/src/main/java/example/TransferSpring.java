package example;

import javax.sql.DataSource;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.HeuristicCompletionException;
import org.springframework.transaction.TransactionException;
import org.springframework.transaction.annotation.Transactional;

/** Moves money between two databases in one transaction, with Spring Boot. See examples/java/README.md to run it. */
@SpringBootApplication
public class TransferSpring {
  private final JdbcTemplate a;
  private final JdbcTemplate b;

  TransferSpring(@Qualifier("bank_a") DataSource a, @Qualifier("bank_b") DataSource b) {
    this.a = new JdbcTemplate(a);
    this.b = new JdbcTemplate(b);
  }

  @Transactional
  public void transfer(String from, String to, long amount) {
    add(a, from, -amount);
    add(b, to, amount);
  }

  static void add(JdbcTemplate bank, String account, long amount) {
    if (bank.update("UPDATE acct SET bal = bal + ? WHERE id = ?", amount, account) != 1) {
      throw new IllegalArgumentException("there is no account " + account);
    }
  }

  public static void main(String[] args) {
    try (var context = SpringApplication.run(TransferSpring.class, args)) {
      context.getBean(TransferSpring.class).transfer(args[0], args[1], Long.parseLong(args[2]));
      System.out.println("moved " + args[2] + " from " + args[0] + " to " + args[1]);
    } catch (HeuristicCompletionException e) {
      System.err.println(e.getMessage());
      System.exit(5);
    } catch (DataAccessException | TransactionException | IllegalArgumentException e) {
      System.err.println("not moved: " + e.getMessage());
      System.exit(1);
    }
  }
}
