package io.github.gaveltx.spring;

import io.github.gaveltx.jta.EnlistingDataSource;
import io.github.gaveltx.jta.GavelJta;
import java.lang.reflect.Modifier;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Wrapper;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.aop.scope.ScopedObject;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.AbstractBeanFactory;
import org.springframework.core.env.Environment;
import org.springframework.jdbc.UncategorizedSQLException;

/** Intercepts every DataSource bean, so its connections join the transaction or are refused. */
final class DataSources
    implements BeanFactoryPostProcessor, BeanPostProcessor, SmartInitializingSingleton {
  /** An independent DataSource claims to wrap this. */
  interface Independent {}

  /** Every DataSource bean claims to wrap this. */
  private interface Intercepted {}

  BoundConnections boundConnections;
  /** The beans of the databases by their names, once the application has started. */
  final Map<String, DataSource> resourceBeans = new ConcurrentHashMap<>();

  private Settings settings;
  private ConfigurableListableBeanFactory beans;
  private final Map<String, String> resourceOfBean = new HashMap<>();
  private final Set<String> intercepted = ConcurrentHashMap.newKeySet();

  /**
   * Registers an early post-processor. While Spring 7 creates the others, it calls the static
   * bean methods of entity manager factories to learn their types, which creates their pools.
   */
  @Override
  public void postProcessBeanFactory(ConfigurableListableBeanFactory beans) {
    this.settings = new Settings(beans.getBean("environment", Environment.class));
    this.beans = beans;
    this.boundConnections = new BoundConnections(settings, beans);
    for (String resource : settings.databases.keySet()) {
      String bean = settings.beanName(resource);
      if (resourceOfBean.put(bean, resource) != null || settings.isIndependent(bean)) {
        throw new IllegalStateException("bean " + bean
            + " must be named only once in gavel.databases and gavel.independent");
      }
    }
    beans.addBeanPostProcessor(new EarlyProcessor());
  }

  /** Stands in until Spring registers the outer object. Spring must count the two separately. */
  private final class EarlyProcessor implements BeanPostProcessor {
    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
      boolean isNeeded = bean instanceof DataSource
          && !((AbstractBeanFactory) beans).getBeanPostProcessors().contains(DataSources.this);
      return isNeeded ? DataSources.this.postProcessAfterInitialization(bean, name) : bean;
    }
  }

  /** Reports whether a JDBC object, which may be null, currently leads to a marker. */
  static boolean wraps(Wrapper source, Class<?> marker) {
    try {
      return source != null && source.isWrapperFor(marker);
    } catch (SQLException | RuntimeException e) {
      return false; // A routing DataSource without a key has no target.
    }
  }

  /** Returns null if the wrapper leads to no resource. */
  static String findResource(Wrapper wrapper) {
    try {
      return wrapper.isWrapperFor(EnlistingDataSource.class)
          ? wrapper.unwrap(EnlistingDataSource.class).resource()
          : null;
    } catch (SQLException e) {
      throw new UncategorizedSQLException("find the database of a statement", null, e);
    }
  }

  /** Reports whether the statements of a DataSource, which may be null, bypass gavel. */
  static boolean isHidden(DataSource source) {
    return source != null && !wraps(source, Intercepted.class)
        && !wraps(source, EnlistingDataSource.class);
  }

  boolean hasIntercepted(String bean) {
    return intercepted.contains(bean);
  }

  EnlistingDataSource resource(String name) throws SQLException {
    if (!settings.databases.containsKey(name)) {
      return beans.getBean(GavelJta.class).dataSource(name);
    }
    return beans.getBean(settings.beanName(name), DataSource.class)
        .unwrap(EnlistingDataSource.class);
  }

  /** A misspelled bean, or an alias, must not wait for the first transaction. */
  @Override
  public void afterSingletonsInstantiated() {
    resourceOfBean.forEach((bean, name) -> {
      try {
        resource(name);
        DataSource source = beans.getBean(bean, DataSource.class);
        if (!(source instanceof ScopedObject)) {
          resourceBeans.put(bean, source);
        }
      } catch (SQLException e) {
        throw new IllegalStateException("gavel.databases." + name + " must be a bean's name, "
            + "not an alias, and the bean must not be created before the post-processors", e);
      }
    });
  }

  @Override
  public Object postProcessAfterInitialization(Object bean, String name) {
    if (!(bean instanceof DataSource pool)) {
      return bean;
    }
    intercepted.add(name);
    if (bean instanceof EnlistingDataSource && !resourceOfBean.containsKey(name)
        && !settings.isIndependent(name)) {
      return bean;
    }
    ProxyFactory proxy = new ProxyFactory(bean);
    // A subclass keeps injection by the concrete type working.
    proxy.setProxyTargetClass(!Modifier.isFinal(bean.getClass().getModifiers()));
    proxy.addAdvice(new Interceptor(name, pool));
    return proxy.getProxy();
  }

  private final class Interceptor implements MethodInterceptor {
    private final GavelJta jta = beans.getBean(GavelJta.class);
    private final String bean;
    private final DataSource pool;
    private final boolean isIndependent;
    /** Null if the bean is no resource. */
    private final EnlistingDataSource resource;
    private final String advice;

    Interceptor(String bean, DataSource pool) {
      String name = resourceOfBean.get(bean);
      this.bean = bean;
      this.pool = pool;
      this.isIndependent = settings.isIndependent(bean);
      this.resource = name == null ? null : jta.dataSource(name, pool);
      this.advice = "DataSource " + bean + " would commit alone within this transaction: "
          + (name == null
              ? "name it in gavel.databases, or allow that in gavel.independent. If it "
                  + "routes between databases, wrap each pool in GavelJta.dataSource(name, pool)"
              : "call getConnection() without arguments");
    }

    @Override
    public Object invoke(MethodInvocation call) throws Throwable {
      Object[] args = call.getArguments();
      Object own = args.length == 1 ? findOwn(args[0]) : null;
      return switch (call.getMethod().getName()) {
        case "getConnection" -> getConnection(call);
        case "unwrap" -> own != null ? own : call.proceed();
        case "isWrapperFor" -> own != null || args[0] == Intercepted.class
            || args[0] == Independent.class && isIndependent || (Boolean) call.proceed();
        default -> call.proceed();
      };
    }

    /** Hibernate asks for the manager at the start, when a router may have no target. */
    private Object findOwn(Object type) {
      if (type == GavelJta.class && !isIndependent) {
        return jta;
      }
      return type == EnlistingDataSource.class ? resource : null;
    }

    private Object getConnection(MethodInvocation call) throws Throwable {
      if (resource != null && call.getArguments().length == 0) {
        return OtherManagers.getConnection(jta, bean, resource);
      }
      Connection connection = (Connection) call.proceed();
      Connection guarded = isIndependent ? connection : jta.guard(connection, advice);
      // The connection is unguarded if the bean is independent, or is the pool below a resource.
      return guarded == connection || jta.getTransaction() == null
          ? guarded
          : boundConnections.watchRoute(bean, pool, guarded);
    }
  }
}
