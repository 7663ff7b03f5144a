package driver.jdbc;

import driver.Settings;
import driver.SpringLibrary;
import driver.Work;
import java.util.Map;
import javax.sql.DataSource;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;

/** JdbcTemplate, without JPA. */
public final class TemplateLibrary extends SpringLibrary {
  @EnableAutoConfiguration(excludeName = {
    "org.springframework.boot.autoconfigure.orm.jpa.HibernateJpaAutoConfiguration",
    "org.springframework.boot.hibernate.autoconfigure.HibernateJpaAutoConfiguration",
  })
  static class Application {
    @Bean
    DataSource archive(Settings settings) {
      return new DriverManagerDataSource(settings.jdbcUrl("bank_a"));
    }
  }

  public TemplateLibrary(Settings settings) {
    super(settings, Application.class, Map.of("spring.data.jpa.repositories.enabled", "false"));
  }

  @Override
  public String version() {
    return versionOf(SpringApplication.class);
  }

  @Override
  protected Work work() {
    return new StarterWork();
  }

  @Override
  protected void misuse(String variant) {
    new JdbcTemplate(context.getBean("archive", DataSource.class)).execute("SELECT 1");
  }
}
