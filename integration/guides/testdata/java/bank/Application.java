package bank;

import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.spring.*;
import javax.sql.DataSource;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.*;
import org.springframework.data.jpa.repository.config.EnableJpaRepositories;
import org.springframework.orm.jpa.*;
import org.springframework.web.client.RestClient;

/** The Spring application of the guides. It is also the service that it calls. */
@SpringBootApplication
@EnableJpaRepositories
public class Application {
  public static void main(String[] args) {
    SpringApplication.run(Application.class, args);
  }
}

// {{java.md: @EnableJpaRepositories}}

@Configuration
class Services {
  // {{java-services.md: GavelInterceptor}}

  // {{java-services.md: GavelFilter}}
}
