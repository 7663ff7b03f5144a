package shop;

import jakarta.persistence.Entity;
import jakarta.persistence.GeneratedValue;
import jakarta.persistence.GenerationType;
import jakarta.persistence.Id;
import java.util.Map;
import javax.sql.DataSource;
import org.hibernate.envers.Audited;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.orm.jpa.JpaVendorAdapter;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;

/** An application with Envers and a routing DataSource. */
@SpringBootConfiguration(proxyBeanMethods = false)
@EnableAutoConfiguration(excludeName =
    "org.springframework.boot.autoconfigure.jms.activemq.ActiveMQAutoConfiguration")
public class Shop {
  @Entity(name = "invoice")
  @Audited
  public static class Invoice {
    @Id @GeneratedValue public Long id;
    public String account;
  }

  @Entity(name = "ticket")
  public static class Ticket {
    @Id @GeneratedValue(strategy = GenerationType.TABLE) public Long id;
  }

  @Entity(name = "ledger")
  public static class Entry {
    @Id public String transfer;
  }

  @Entity(name = "acct")
  public static class Account {
    @Id public String id;
    public long bal;
  }

  /** A router over both banks. */
  public static class Shards extends AbstractRoutingDataSource {
    public static final ThreadLocal<String> KEY = new ThreadLocal<>();

    @SuppressWarnings("this-escape")
    public Shards(DataSource a, DataSource b) {
      setTargetDataSources(Map.of("a", a, "b", b));
      setDefaultTargetDataSource(a);
      afterPropertiesSet();
    }

    @Override
    protected Object determineCurrentLookupKey() {
      return KEY.get();
    }
  }

  static class Sharding {
    @Bean
    Shards shards(@Qualifier("bank_a") DataSource a, @Qualifier("bank_b") DataSource b) {
      return new Shards(a, b);
    }

    @Bean(defaultCandidate = false)
    LocalContainerEntityManagerFactoryBean sharded(Shards shards, JpaVendorAdapter hibernate) {
      LocalContainerEntityManagerFactoryBean factory = new LocalContainerEntityManagerFactoryBean();
      factory.setDataSource(shards);
      factory.setJpaVendorAdapter(hibernate);
      factory.setPackagesToScan("shop");
      factory.setJpaPropertyMap(Map.of("hibernate.cache.use_second_level_cache", "false"));
      return factory;
    }
  }

  public static void main(String[] args) {
    SpringApplication.run(Shop.class, args);
  }
}
