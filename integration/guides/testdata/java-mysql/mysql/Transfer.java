package mysql;

import javax.sql.DataSource;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.support.TransactionTemplate;

/** Moves money from PostgreSQL to MySQL twice, and rolls the first transfer back. */
@SpringBootApplication
public class Transfer {
  public static void main(String[] args) {
    try (var context = SpringApplication.run(Transfer.class, args)) {
      var orders = new JdbcTemplate(context.getBean("bank_a", DataSource.class));
      var stock = new JdbcTemplate(context.getBean("stock", DataSource.class));
      for (boolean isDeclined : new boolean[] {true, false}) {
        context.getBean(TransactionTemplate.class).executeWithoutResult(status -> {
          orders.update("UPDATE acct SET bal = bal - 30");
          stock.update("UPDATE acct SET bal = bal + 30");
          if (isDeclined) status.setRollbackOnly();
        });
      }
    }
  }
}
