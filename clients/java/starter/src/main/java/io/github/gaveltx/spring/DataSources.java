package io.github.gaveltx.spring;

import io.github.gaveltx.jta.EnlistingDataSource;
import io.github.gaveltx.jta.GavelJta;
import java.lang.reflect.Modifier;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanPostProcessor;

/** Intercepts every DataSource bean, so its connections join the transaction or are refused. */
final class DataSources implements BeanPostProcessor, SmartInitializingSingleton {
  /** An independent DataSource claims to wrap this. */
  interface Independent {}

  /** Every DataSource bean claims to wrap this. */
  private interface Intercepted {}

  private final GavelProperties properties;
  private final BeanFactory beans;
  private final Map<String, String> resourceOfBean = new HashMap<>();
  private final Set<String> intercepted = ConcurrentHashMap.newKeySet();

  DataSources(GavelProperties properties, BeanFactory beans) {
    this.properties = properties;
    this.beans = beans;
    for (String resource : properties.resources().keySet()) {
      String bean = properties.beanName(resource);
      if (resourceOfBean.put(bean, resource) != null || isIndependent(bean)) {
        throw new IllegalStateException("bean " + bean
            + " must be named only once in gavel.resources and gavel.independent");
      }
    }
  }

  /** Reports whether a DataSource, which may be null, currently leads to a marker. */
  static boolean wraps(DataSource source, Class<?> marker) {
    try {
      return source != null && source.isWrapperFor(marker);
    } catch (SQLException | IllegalStateException e) {
      return false; // A routing DataSource without a key has no target.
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

  private boolean isIndependent(String bean) {
    return properties.independent().contains(bean);
  }

  EnlistingDataSource resource(String name) throws SQLException {
    if (!properties.resources().containsKey(name)) {
      throw new IllegalArgumentException(
          "resource must be one of " + properties.resources().keySet() + " (got " + name + ")");
    }
    return beans.getBean(properties.beanName(name), DataSource.class)
        .unwrap(EnlistingDataSource.class);
  }

  /** A misspelled bean, or an alias, must not wait for the first transaction. */
  @Override
  public void afterSingletonsInstantiated() {
    resourceOfBean.forEach((bean, name) -> {
      try {
        resource(name);
      } catch (SQLException e) {
        throw new IllegalStateException("gavel.resources." + name + " must be a bean's name, and "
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
    ProxyFactory proxy = new ProxyFactory(bean);
    // A subclass keeps injection by the concrete type working.
    proxy.setProxyTargetClass(!Modifier.isFinal(bean.getClass().getModifiers()));
    proxy.addAdvice(new Interceptor(name, pool));
    return proxy.getProxy();
  }

  private final class Interceptor implements MethodInterceptor {
    private final GavelJta jta = beans.getBean(GavelJta.class);
    private final boolean isIndependent;
    /** Null if the bean is no resource. */
    private final EnlistingDataSource resource;
    private final String advice;

    Interceptor(String bean, DataSource pool) {
      String name = resourceOfBean.get(bean);
      this.isIndependent = isIndependent(bean);
      this.resource = name == null ? null : jta.dataSource(name, pool);
      this.advice = "DataSource " + bean + " would commit alone within this transaction: "
          + (name == null
              ? "name it in gavel.resources, or allow that in gavel.independent"
              : "call getConnection() without arguments");
    }

    @Override
    public Object invoke(MethodInvocation call) throws Throwable {
      Object[] args = call.getArguments();
      boolean asksForResource =
          resource != null && args.length == 1 && args[0] == EnlistingDataSource.class;
      return switch (call.getMethod().getName()) {
        case "getConnection" -> getConnection(call);
        case "unwrap" -> asksForResource ? resource : call.proceed();
        case "isWrapperFor" -> asksForResource || args[0] == Intercepted.class
            || args[0] == Independent.class && isIndependent || (Boolean) call.proceed();
        default -> call.proceed();
      };
    }

    private Object getConnection(MethodInvocation call) throws Throwable {
      if (resource != null && call.getArguments().length == 0) {
        return resource.getConnection();
      }
      return isIndependent ? call.proceed() : jta.guard((Connection) call.proceed(), advice);
    }
  }
}
