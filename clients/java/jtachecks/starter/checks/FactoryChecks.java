package checks;

import java.util.List;
import org.junit.jupiter.api.Test;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;

/** The detection of other systems' beans, with their real types. No such bean is created. */
final class FactoryChecks extends Checks {
  @Test
  void otherBeansMustBeIndependent() throws ClassNotFoundException {
    for (String type : List.of("io.r2dbc.spi.ConnectionFactory",
        "jakarta.jms.XAConnectionFactory", "jakarta.resource.cci.ConnectionFactory",
        "jakarta.transaction.TransactionManager", "jakarta.transaction.UserTransaction",
        "org.springframework.amqp.rabbit.connection.CachingConnectionFactory",
        "org.springframework.data.mongodb.MongoDatabaseFactory",
        "org.springframework.data.redis.connection.RedisConnectionFactory",
        "org.springframework.kafka.core.DefaultKafkaProducerFactory",
        "org.springframework.orm.jpa.JpaTransactionManager")) {
      ApplicationContextRunner application = withBean(Class.forName(type));
      BootChecks.expectRefusal(application, "[other] cannot take");
      BootChecks.expectStart(application.withPropertyValues("gavel.independent=other"));
    }
  }

  private static <T> ApplicationContextRunner withBean(Class<T> type) {
    return new BootChecks().runner
        .withBean("other", type, () -> null, definition -> definition.setLazyInit(true));
  }
}
