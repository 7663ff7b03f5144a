package checks;

import java.io.IOException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Map;
import javax.sql.DataSource;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.orm.jpa.JpaVendorAdapter;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.transaction.annotation.Transactional;

/** The beans that checks.yaml names, and others that are no resources. */
@EnableAutoConfiguration
class Application {
  /** Spring's rules for checked exceptions. */
  static class Rules {
    @Transactional
    public void byDefault(Runnable work) throws IOException {
      work.run();
      throw new IOException();
    }

    @Transactional(rollbackFor = IOException.class)
    public void rollbackFor(Runnable work) throws IOException {
      work.run();
      throw new IOException();
    }
  }

  @Bean
  Rules rules() {
    return new Rules();
  }

  @Bean(defaultCandidate = false)
  DataSource broken() {
    return new DriverManagerDataSource() {
      @Override
      public Connection getConnection() throws SQLException {
        throw new SQLException("this database is down");
      }
    };
  }

  @Bean(defaultCandidate = false)
  DataSource audit() {
    return new DriverManagerDataSource(Checks.B);
  }

  @Bean(defaultCandidate = false)
  DataSource archive() {
    return new DriverManagerDataSource(Checks.B);
  }

  @Bean(defaultCandidate = false)
  DataSource wrapper(@Qualifier("bank_b") DataSource bank) {
    return new LazyConnectionDataSourceProxy(bank);
  }

  @Bean(defaultCandidate = false)
  LocalContainerEntityManagerFactoryBean archived(
      @Qualifier("archive") DataSource archive, JpaVendorAdapter hibernate) {
    LocalContainerEntityManagerFactoryBean factory = new LocalContainerEntityManagerFactoryBean();
    factory.setDataSource(archive);
    factory.setJpaVendorAdapter(hibernate);
    factory.setPackagesToScan("checks");
    factory.setJpaPropertyMap(Map.of("hibernate.cache.use_second_level_cache", "false"));
    return factory;
  }
}
