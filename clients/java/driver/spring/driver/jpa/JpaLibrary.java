package driver.jpa;

import driver.Settings;
import driver.SpringLibrary;
import driver.Work;
import driver.jpa.a.AccountsA;
import driver.jpa.b.AccountsB;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Query;
import java.time.Duration;
import java.util.Map;
import java.util.function.Function;
import javax.sql.DataSource;
import org.hibernate.Session;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.data.jpa.repository.config.EnableJpaRepositories;
import org.springframework.data.repository.CrudRepository;
import org.springframework.orm.jpa.EntityManagerFactoryUtils;
import org.springframework.orm.jpa.JpaVendorAdapter;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;

/** Spring Data JPA. Boot makes the factory for bank_a, and the application that for bank_b. */
public final class JpaLibrary extends SpringLibrary {
  @EnableAutoConfiguration
  @EnableJpaRepositories(basePackageClasses = AccountsA.class)
  @Import(SecondBank.class)
  static class Application {}

  @EnableJpaRepositories(basePackageClasses = AccountsB.class, entityManagerFactoryRef = "second")
  static class SecondBank {
    @Bean(defaultCandidate = false)
    LocalContainerEntityManagerFactoryBean second(
        @Qualifier("bank_b") DataSource bank, JpaVendorAdapter hibernate) {
      LocalContainerEntityManagerFactoryBean factory = new LocalContainerEntityManagerFactoryBean();
      factory.setDataSource(bank);
      factory.setJpaVendorAdapter(hibernate);
      factory.setPackagesToScan(Account.class.getPackageName());
      factory.setJpaPropertyMap(Map.of("hibernate.cache.use_second_level_cache", "false"));
      return factory;
    }
  }

  public JpaLibrary(Settings settings) {
    super(settings, Application.class,
        Map.of("spring.jpa.properties.hibernate.cache.use_second_level_cache", "false"));
  }

  @Override
  public String version() {
    return versionOf(SpringApplication.class) + ", Hibernate " + versionOf(Session.class);
  }

  private EntityManagerFactory factory(String at) {
    return context.getBean(
        at.equals("bank_a") ? "entityManagerFactory" : "second", EntityManagerFactory.class);
  }

  private EntityManager current(String at) {
    return EntityManagerFactoryUtils.getTransactionalEntityManager(factory(at));
  }

  @Override
  protected Work work() {
    return new JpaWork(this::current);
  }

  @Override
  protected void misuse(String variant) throws Exception {
    if (variant.equals("lock-inside")) {
      context.getBean(Gavel.class).locked("late", Duration.ofSeconds(5), Duration.ZERO, l -> null);
    } else {
      work().sql("bank_a", "SELECT 1");
      context.getBean(Gavel.class).transaction(Options.over(), tx -> null);
    }
  }

  private class JpaWork extends StarterWork {
    private final Function<String, EntityManager> managers;

    JpaWork(Function<String, EntityManager> managers) {
      this.managers = managers;
    }

    @Override
    public void add(String at, String account, int amount) {
      CrudRepository<Account, String> accounts =
          at.equals("bank_a") ? context.getBean(AccountsA.class) : context.getBean(AccountsB.class);
      accounts.findById(account).orElseThrow().bal += amount;
    }

    @Override
    public void sql(String at, String text) {
      Query query = managers.apply(at).createNativeQuery(text);
      if (text.startsWith("SELECT")) {
        query.getResultList();
      } else {
        query.executeUpdate();
      }
    }

    @Override
    public void commit(String at) {
      managers.apply(at).getTransaction().commit();
    }

    @Override
    public void rollback(String at) {
      managers.apply(at).getTransaction().rollback();
    }

    /** After an error of its own query, Hibernate allows no commit. So SQL goes to JdbcTemplate. */
    @Override
    public void nested(String at, Body body) {
      super.nested(at, ignored -> body.run(new JpaWork(managers) {
        @Override
        public void sql(String bank, String text) {
          new StarterWork().sql(bank, text);
        }
      }));
    }

    @Override
    public Work forOtherThread() {
      return new JpaWork(Map.of("bank_a", current("bank_a"), "bank_b", current("bank_b"))::get);
    }
  }
}
