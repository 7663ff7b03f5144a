package io.github.gaveltx.spring;

import io.github.gaveltx.jta.GavelJta;
import jakarta.persistence.EntityManagerFactory;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.orm.jpa.EntityManagerFactoryInfo;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.util.ClassUtils;
import org.springframework.util.function.SingletonSupplier;

/** Connects the application's entity manager factories to gavel, except for independent ones. */
final class JpaFactories
    implements BeanPostProcessor, SmartInitializingSingleton, Sessions.Provider {
  private static final boolean HAS_HIBERNATE =
      ClassUtils.isPresent("org.hibernate.SessionFactory", JpaFactories.class.getClassLoader());

  record Factory(String name, EntityManagerFactory bean, boolean isIndependent) {}

  private record Lookup(String[] names, Map<String, EntityManagerFactory> factories) {}

  private final Settings settings;
  private final ConfigurableListableBeanFactory beans;
  /** It is lazy, because beans that a post-processor depends on are not post-processed. */
  private final SingletonSupplier<SessionTracker> tracker;
  private volatile Lookup lookup;

  JpaFactories(Settings settings, ConfigurableListableBeanFactory beans) {
    this.settings = settings;
    this.beans = beans;
    this.tracker = SingletonSupplier.of(() -> new SessionTracker(beans.getBean(GavelJta.class)));
  }

  /**
   * Boot would do this for a JtaTransactionManager bean. It would then also turn off the local
   * transactions of JMS listeners, which would lose messages.
   */
  @Override
  public Object postProcessBeforeInitialization(Object bean, String name) {
    if (HAS_HIBERNATE && bean instanceof LocalContainerEntityManagerFactoryBean factory
        && !settings.isIndependent(name)) {
      factory.getJpaPropertyMap()
          .put("hibernate.transaction.jta.platform", tracker.obtain().newPlatform());
      if (factory.getDataSource() != null && !wraps(factory, DataSources.Independent.class)) {
        factory.setJtaDataSource(factory.getDataSource());
      }
    }
    return bean;
  }

  @Override
  public Object postProcessAfterInitialization(Object bean, String name) {
    var factory = HAS_HIBERNATE ? DialectInterceptor.findFactory(bean) : null;
    if (factory != null && !isIndependent(name, findDataSource(factory))) {
      new DialectInterceptor(SingletonSupplier.of(() -> beans.getBean(GavelJta.class)))
          .addTo(factory);
    }
    return bean;
  }

  private boolean isIndependent(String name, DataSource source) {
    return settings.isIndependent(name) || DataSources.wraps(source, DataSources.Independent.class);
  }

  /** A transaction that is begun through JTA does not ask for the factories. */
  @Override
  public void afterSingletonsInstantiated() {
    for (String name : beans.getBeanNamesForType(EntityManagerFactory.class, false, false)) {
      if (beans.containsSingleton(name)) {
        admitFactory(name, beans.getBean(name, EntityManagerFactory.class));
      }
    }
  }

  @Override
  public Sessions newSessions() {
    List<Factory> factories = new ArrayList<>();
    findFactories().forEach((name, bean) -> {
      Factory factory = admitFactory(name, bean);
      if (!factory.isIndependent()) {
        factories.add(factory);
      }
    });
    return factories.isEmpty() ? Sessions.NONE : new JpaSessions(factories, tracker.obtain());
  }

  /**
   * Spring 7 runs all post-processors for each lookup of a factory. It returns the same array of
   * names until a bean is added or destroyed.
   */
  private Map<String, EntityManagerFactory> findFactories() {
    String[] names = beans.getBeanNamesForType(EntityManagerFactory.class, false, true);
    Lookup last = lookup;
    // A lookup leaves out the beans that are being created.
    if (last == null || last.names() != names || last.factories().size() != names.length) {
      last = new Lookup(names, beans.getBeansOfType(EntityManagerFactory.class, false, true));
      lookup = last;
    }
    return last.factories();
  }

  /** Tracks the sessions of a factory, or refuses a factory whose writes could not commit. */
  private Factory admitFactory(String name, EntityManagerFactory bean) {
    DataSource source = findDataSource(bean);
    Factory factory = new Factory(name, bean, isIndependent(name, source));
    if (!factory.isIndependent()) {
      String cure = HAS_HIBERNATE ? tracker.obtain().findCure(bean) : "use Hibernate";
      if (cure == null && DataSources.isHidden(source)) {
        cure = "declare its DataSource as a bean";
      }
      if (cure != null) {
        throw new IllegalStateException("EntityManagerFactory " + name + " cannot take part in "
            + "gavel's transactions: " + cure + ", or name the factory in gavel.independent");
      }
    }
    if (HAS_HIBERNATE) {
      tracker.obtain().track(factory);
    }
    return factory;
  }

  /** Reports whether the DataSource of a factory currently leads to a marker. */
  static boolean wraps(Object factory, Class<?> marker) {
    return DataSources.wraps(findDataSource(factory), marker);
  }

  /** Returns null if Spring has not given the factory a DataSource. */
  static DataSource findDataSource(Object factory) {
    return factory instanceof EntityManagerFactoryInfo info ? info.getDataSource() : null;
  }
}
