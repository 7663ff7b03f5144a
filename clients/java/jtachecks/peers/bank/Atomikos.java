package bank;

import com.atomikos.icatch.jta.UserTransactionManager;
import com.atomikos.jdbc.AtomikosDataSourceBean;
import javax.sql.DataSource;
import org.postgresql.xa.PGXADataSource;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Primary;
import org.springframework.transaction.jta.JtaTransactionManager;

/** The configuration that application-gavel.yaml replaces. */
class Atomikos {
  @Bean("bank_a")
  @Primary
  DataSource bankA() {
    return newPool("JDBC_A");
  }

  @Bean("bank_b")
  DataSource bankB() {
    return newPool("JDBC_B");
  }

  private static DataSource newPool(String variable) {
    PGXADataSource driver = new PGXADataSource();
    driver.setUrl(System.getenv(variable));
    AtomikosDataSourceBean pool = new AtomikosDataSourceBean();
    pool.setUniqueResourceName(variable);
    pool.setXaDataSource(driver);
    pool.setMaxPoolSize(10);
    pool.setLocalTransactionMode(true);
    return pool;
  }

  @Bean(initMethod = "init")
  UserTransactionManager atomikosManager() {
    return new UserTransactionManager();
  }

  @Bean
  JtaTransactionManager transactionManager(UserTransactionManager manager) {
    return new JtaTransactionManager(manager, manager);
  }
}
