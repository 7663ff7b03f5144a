package io.github.gaveltx.spring;

import io.github.gaveltx.jta.GavelJta;
import jakarta.transaction.UserTransaction;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.aop.scope.ScopedProxyUtils;
import org.springframework.beans.factory.BeanFactoryUtils;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.core.namedparam.NamedParameterJdbcTemplate;
import org.springframework.transaction.TransactionManager;
import org.springframework.transaction.jta.JtaTransactionManager;
import org.springframework.util.ClassUtils;

/** Checks at the start for beans whose writes gavel can neither commit nor refuse. */
final class UnmanagedBeans implements SmartInitializingSingleton {
  private static final List<String> FACTORIES = List.of("io.r2dbc.spi.ConnectionFactory",
      "jakarta.jms.ConnectionFactory", "jakarta.jms.XAConnectionFactory",
      "jakarta.resource.cci.ConnectionFactory",
      "org.springframework.amqp.rabbit.connection.ConnectionFactory",
      "org.springframework.data.mongodb.MongoDatabaseFactory",
      "org.springframework.data.redis.connection.RedisConnectionFactory",
      "org.springframework.kafka.core.ProducerFactory");

  private final Settings settings;
  private final ConfigurableListableBeanFactory beans;
  private final DataSources dataSources;

  UnmanagedBeans(
      Settings settings, ConfigurableListableBeanFactory beans, DataSources dataSources) {
    this.settings = settings;
    this.beans = beans;
    this.dataSources = dataSources;
  }

  @Override
  public void afterSingletonsInstantiated() {
    Set<String> names = new TreeSet<>();
    findAll(FACTORIES).forEach(names::add);
    Stream.of(TransactionManager.class, jakarta.transaction.TransactionManager.class,
            UserTransaction.class)
        .flatMap(this::findBeans).filter(name -> !usesGavel(name)).forEach(names::add);
    findBeans(DataSource.class).filter(this::isUnguarded).forEach(names::add);
    Stream.of(JdbcTemplate.class, NamedParameterJdbcTemplate.class)
        .flatMap(this::findBeans).filter(this::hasHiddenPool).forEach(names::add);
    if (!names.isEmpty()) {
      throw new IllegalStateException("the beans " + names + " cannot take part in gavel's "
          + "transactions, so their writes would commit separately: remove them, or allow that in "
          + "gavel.independent. Declare the DataSource of a template as a bean, send messages "
          + "through GavelOutbox, and use transacted sessions for JMS.");
    }
  }

  private Stream<String> findAll(List<String> types) {
    ClassLoader loader = beans.getBeanClassLoader();
    return types.stream().filter(type -> ClassUtils.isPresent(type, loader))
        .flatMap(type -> findBeans(ClassUtils.resolveClassName(type, loader)));
  }

  private Stream<String> findBeans(Class<?> type) {
    return Stream.of(BeanFactoryUtils.beanNamesForTypeIncludingAncestors(beans, type, true, false))
        .filter(name -> !ScopedProxyUtils.isScopedTarget(name))
        .filter(name -> !settings.isIndependent(name));
  }

  private boolean usesGavel(String manager) {
    return beans.isTypeMatch(manager, GavelTransactionManager.class)
        || beans.isTypeMatch(manager, GavelJta.class)
        || beans.isTypeMatch(manager, JtaTransactionManager.class)
        && beans.getBean(manager, JtaTransactionManager.class).getTransactionManager()
            instanceof GavelJta;
  }

  private boolean hasHiddenPool(String name) {
    // This call creates no lazy bean, and no target of a scoped proxy.
    Object bean = beans.getSingleton(name);
    if (bean instanceof NamedParameterJdbcTemplate named) {
      bean = named.getJdbcOperations();
    }
    return bean instanceof JdbcTemplate template && DataSources.isHidden(template.getDataSource())
        && !isIndependent(template) && !isIndependent(template.getDataSource());
  }

  private boolean isIndependent(Object bean) {
    return settings.findIndependent(beans).anyMatch(other -> other == bean);
  }

  /** Post-processors miss the beans of a parent context, and those that were created earlier. */
  private boolean isUnguarded(String pool) {
    return !dataSources.hasIntercepted(pool) && (!beans.containsLocalBean(pool)
        || beans.containsSingleton(pool) && !beans.isFactoryBean(pool));
  }
}
