package checks;

import static checks.SpringChecks.expectAdvice;
import static org.junit.jupiter.api.Assertions.assertEquals;

import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.spring.GavelFilter;
import io.github.gaveltx.spring.GavelInterceptor;
import jakarta.persistence.EntityManagerFactory;
import jakarta.servlet.Filter;
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.web.servlet.FilterRegistrationBean;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.orm.jpa.JpaVendorAdapter;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestClient;
import shop.Shop;

/** Envers with a routing DataSource behind the filter, in a shop that calls itself. */
final class FilterChecks extends Checks {
  private static final String SCHEMA = System.getenv("SCHEMA");

  @RestController
  static class Controller {
    @Autowired private ApplicationContext context;

    @PostMapping({"/", "/routed"})
    void billAtB(@RequestBody String account) {
      var invoices = SharedEntityManagerCreator
          .createSharedEntityManager(context.getBean("invoices", EntityManagerFactory.class));
      Shop.Invoice invoice = new Shop.Invoice();
      invoice.account = account;
      String before = Shop.Shards.KEY.get();
      Shop.Shards.KEY.set("b");
      try {
        BootChecks.template(context).executeWithoutResult(status -> invoices.persist(invoice));
      } finally {
        Shop.Shards.KEY.set(before);
      }
    }

    @Bean(defaultCandidate = false)
    LocalContainerEntityManagerFactoryBean invoices(
        Shop.Shards shards, JpaVendorAdapter hibernate) {
      var factory = new LocalContainerEntityManagerFactoryBean();
      factory.setDataSource(shards);
      factory.setJpaVendorAdapter(hibernate);
      factory.setPackagesToScan("shop");
      factory.setJpaPropertyMap(Map.of("hibernate.cache.use_second_level_cache", "false",
          // The default optimizer mixes the sequences of both shards into negative numbers.
          "hibernate.id.optimizer.pooled.preferred", "pooled-lo",
          "hibernate.default_schema", SCHEMA, "hibernate.hbm2ddl.auto", "create"));
      return factory;
    }

    @Bean
    static FilterRegistrationBean<Filter> router() {
      var filter = new FilterRegistrationBean<Filter>((request, response, chain) -> {
        Shop.Shards.KEY.set("b");
        try {
          chain.doFilter(request, response);
        } finally {
          Shop.Shards.KEY.remove();
        }
      });
      filter.addUrlPatterns("/routed");
      filter.setOrder(-1);
      return filter;
    }
  }

  private final ApplicationContext context;

  FilterChecks() {
    // Boot's factory creates the tables at bank_a, and the routing factory at bank_b.
    Shop.Shards.KEY.set("b");
    context = new SpringApplication(Shop.class, Controller.class, GavelFilter.class).run(
        "--spring.main.web-application-type=servlet", "--server.address=127.0.0.1",
        "--server.port=0", "--spring.jpa.hibernate.ddl-auto=create",
        "--spring.jpa.properties.hibernate.default_schema=" + SCHEMA);
    Shop.Shards.KEY.remove();
  }

  private void call(String path) {
    RestClient rest = RestClient.builder()
        .baseUrl("http://127.0.0.1:" + context.getEnvironment().getProperty("local.server.port"))
        .requestInterceptor(new GavelInterceptor(context.getBean(GavelJta.class))).build();
    BootChecks.template(context)
        .execute(status -> rest.post().uri(path).body(entry).retrieve().toBodilessEntity());
  }

  private int countAudits(String bank) {
    return new JdbcTemplate(context.getBean(bank, DataSource.class)).queryForObject(
        "SELECT count(*) FROM " + SCHEMA + ".invoice_aud WHERE account = ?", Integer.class, entry);
  }

  @Test
  void auditReachesItsShardOrIsRefused() {
    expectAdvice("before GavelFilter", () -> call("/"));
    call("/routed");
    assertEquals(List.of(0, 1), List.of(countAudits("bank_a"), countAudits("bank_b")));
  }
}
