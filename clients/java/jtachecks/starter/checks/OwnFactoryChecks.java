package checks;

import static checks.BootChecks.template;
import static org.junit.jupiter.api.Assertions.assertEquals;

import jakarta.persistence.EntityManagerFactory;
import java.sql.SQLException;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.LazyInitializationBeanFactoryPostProcessor;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.support.TransactionTemplate;
import shop.Shop;

/** Entity manager factories that Spring does not initialize at the usual time. */
final class OwnFactoryChecks extends Checks {
  @EnableAutoConfiguration(excludeName =
      "org.springframework.boot.autoconfigure.jms.activemq.ActiveMQAutoConfiguration")
  static class Defaults {}

  static class Finished {
    @Bean
    EntityManagerFactory entityManagerFactory(@Qualifier("bank_a") DataSource bank) {
      var factory = BootChecks.newFactory(bank);
      factory.setJtaDataSource(bank);
      factory.afterPropertiesSet();
      return factory.getObject();
    }
  }

  static class ResourceLocal {
    @Bean
    EntityManagerFactory entries(@Qualifier("bank_a") DataSource bank) {
      var factory = BootChecks.newFactory(bank);
      factory.afterPropertiesSet();
      return factory.getObject();
    }
  }

  static class Static {
    @Bean
    static LocalContainerEntityManagerFactoryBean entityManagerFactory(
        @Qualifier("bank_a") DataSource bank) {
      return BootChecks.newFactory(bank);
    }
  }

  private void expectAtomic(ApplicationContext context) throws SQLException {
    var entries = SharedEntityManagerCreator
        .createSharedEntityManager(context.getBean(EntityManagerFactory.class));
    for (String expected : List.of("", "ab")) {
      template(context).executeWithoutResult(status -> {
        Shop.Entry row = new Shop.Entry();
        row.transfer = entry;
        entries.persist(row);
        new JdbcTemplate(context.getBean("bank_b", DataSource.class))
            .update("INSERT INTO ledger VALUES (?)", entry);
        if (expected.isEmpty()) {
          entries.flush();
          status.setRollbackOnly();
        }
      });
      assertEquals(expected, where(entry));
    }
  }

  @Test
  void finishedFactoryFindsThePlatform() {
    new BootChecks().runner.withUserConfiguration(Finished.class).run(this::expectAtomic);
  }

  @Test
  void resourceLocalFactoryMustBeIndependent() {
    var application = new BootChecks().runner.withUserConfiguration(ResourceLocal.class);
    BootChecks.expectRefusal(application, "call setJtaDataSource");
    BootChecks.expectStart(application.withPropertyValues("gavel.independent=entries"));
  }

  @Test
  void lazyResourceLocalFactoryRefusesTheTransaction() {
    new BootChecks().runner.withUserConfiguration(ResourceLocal.class)
        .withInitializer(context ->
            context.addBeanFactoryPostProcessor(new LazyInitializationBeanFactoryPostProcessor()))
        .run(context -> {
          TransactionTemplate template = template(context);
          SpringChecks.expectAdvice("call setJtaDataSource", () -> template.execute(status -> 1));
        });
  }

  @Test
  void factoryOfAStaticMethodTakesPart() throws SQLException {
    var application = new SpringApplication(Static.class, Defaults.class);
    try (var context = application.run("--spring.data.jpa.repositories.enabled=false")) {
      expectAtomic(context);
    }
  }
}
