package bank;

import javax.sql.DataSource;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.Transactional;

/** Moves 30 from alice to bob, after a transfer that must roll back. */
@SpringBootApplication
public class Bank {
  private final JdbcTemplate a;
  private final JdbcTemplate b;

  Bank(@Qualifier("bank_a") DataSource a, @Qualifier("bank_b") DataSource b) {
    this.a = new JdbcTemplate(a);
    this.b = new JdbcTemplate(b);
  }

  @Transactional
  public void transfer(String from, String to, long amount) {
    a.update("UPDATE acct SET bal = bal - ? WHERE id = ?", amount, from);
    if (b.update("UPDATE acct SET bal = bal + ? WHERE id = ?", amount, to) != 1) {
      throw new IllegalArgumentException("there is no account " + to);
    }
  }

  public static void main(String[] args) {
    try (ConfigurableApplicationContext context = SpringApplication.run(Bank.class, args)) {
      Bank bank = context.getBean(Bank.class);
      try {
        bank.transfer("alice", "missing", 7);
      } catch (IllegalArgumentException expected) {
        bank.transfer("alice", "bob", 30);
      }
    }
  }
}
