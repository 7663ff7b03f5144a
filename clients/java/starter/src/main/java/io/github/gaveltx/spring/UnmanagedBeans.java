package io.github.gaveltx.spring;

import io.github.gaveltx.jta.GavelJta;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.apache.commons.logging.LogFactory;
import org.springframework.aop.scope.ScopedProxyUtils;
import org.springframework.beans.factory.BeanFactoryUtils;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.transaction.TransactionManager;
import org.springframework.transaction.jta.JtaTransactionManager;
import org.springframework.util.ClassUtils;

/** Checks at the start for beans whose writes gavel can neither commit nor refuse. */
final class UnmanagedBeans implements SmartInitializingSingleton {
  /** A JTA manager enlists these, so the application may rely on their rollback. */
  private static final List<String> XA_FACTORIES = List.of("jakarta.jms.ConnectionFactory",
      "jakarta.jms.XAConnectionFactory", "jakarta.resource.cci.ConnectionFactory");
  private static final List<String> OTHER_FACTORIES = List.of("io.r2dbc.spi.ConnectionFactory",
      "org.springframework.amqp.rabbit.connection.ConnectionFactory",
      "org.springframework.data.mongodb.MongoDatabaseFactory",
      "org.springframework.data.redis.connection.RedisConnectionFactory",
      "org.springframework.kafka.core.ProducerFactory");

  private final GavelProperties properties;
  private final ConfigurableListableBeanFactory beans;
  private final DataSources dataSources;

  UnmanagedBeans(
      GavelProperties properties, ConfigurableListableBeanFactory beans, DataSources dataSources) {
    this.properties = properties;
    this.beans = beans;
    this.dataSources = dataSources;
  }

  @Override
  public void afterSingletonsInstantiated() {
    Set<String> names = new TreeSet<>();
    findAll(XA_FACTORIES).forEach(names::add);
    boolean isFatal = properties.jta() || !names.isEmpty();
    findAll(OTHER_FACTORIES).forEach(names::add);
    find(TransactionManager.class).filter(name -> !usesGavel(name)).forEach(names::add);
    find(DataSource.class).filter(this::isUnguarded).forEach(names::add);
    if (names.isEmpty()) {
      return;
    }
    String message = "the beans " + names + " cannot take part in gavel's transactions, so their "
        + "writes would commit separately: remove them, or allow that in gavel.independent. "
        + "Send messages through GavelOutbox, and use transacted sessions for JMS.";
    if (isFatal) {
      throw new IllegalStateException(message);
    }
    LogFactory.getLog(UnmanagedBeans.class).warn(message);
  }

  private Stream<String> findAll(List<String> types) {
    ClassLoader loader = beans.getBeanClassLoader();
    return types.stream().filter(type -> ClassUtils.isPresent(type, loader))
        .flatMap(type -> find(ClassUtils.resolveClassName(type, loader)));
  }

  private Stream<String> find(Class<?> type) {
    return Stream.of(BeanFactoryUtils.beanNamesForTypeIncludingAncestors(beans, type, true, false))
        .filter(name -> !ScopedProxyUtils.isScopedTarget(name))
        .filter(name -> !properties.independent().contains(name));
  }

  private boolean usesGavel(String manager) {
    return beans.isTypeMatch(manager, GavelTransactionManager.class)
        || beans.isTypeMatch(manager, JtaTransactionManager.class)
        && beans.getBean(manager, JtaTransactionManager.class).getTransactionManager()
            instanceof GavelJta;
  }

  /** Post-processors miss the beans of a parent context, and those that were created earlier. */
  private boolean isUnguarded(String pool) {
    return !dataSources.hasIntercepted(pool) && (!beans.containsLocalBean(pool)
        || beans.containsSingleton(pool) && !beans.isFactoryBean(pool));
  }
}
