package io.github.gaveltx.spring;

import java.lang.reflect.Modifier;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.HashMap;
import java.util.Map;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Intercepts every DataSource bean. It is also the key under which a thread has its transaction.
 */
final class DataSources implements BeanPostProcessor, SmartInitializingSingleton {
  /** What a resource's DataSource unwraps to. Wrappers pass the question on. */
  record Resource(String name, DataSource pool) {}

  /** An independent DataSource claims to wrap this. */
  interface Independent {}

  private final GavelProperties properties;
  private final BeanFactory beans;
  private final Map<String, String> resourceOfBean = new HashMap<>();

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

  /** Returns the open transaction of this thread, or null. */
  Scope current() {
    return (Scope) TransactionSynchronizationManager.getResource(this);
  }

  boolean isIndependent(String bean) {
    return properties.independent().contains(bean);
  }

  Resource resource(String name) throws SQLException {
    if (!properties.resources().containsKey(name)) {
      throw new IllegalArgumentException(
          "resource must be one of " + properties.resources().keySet() + " (got " + name + ")");
    }
    return beans.getBean(properties.beanName(name), DataSource.class).unwrap(Resource.class);
  }

  /** A misspelled bean, or an alias, must not wait for the first transaction. */
  @Override
  public void afterSingletonsInstantiated() {
    resourceOfBean.forEach((bean, name) -> {
      try {
        resource(name);
      } catch (SQLException e) {
        throw new IllegalStateException(
            "gavel.resources." + name + ".data-source must be a bean's name, and not an alias", e);
      }
    });
  }

  @Override
  public Object postProcessAfterInitialization(Object bean, String name) {
    if (!(bean instanceof DataSource pool)) {
      return bean;
    }
    String resource = resourceOfBean.get(name);
    ProxyFactory proxy = new ProxyFactory(bean);
    // A subclass keeps injection by the concrete type working.
    proxy.setProxyTargetClass(!Modifier.isFinal(bean.getClass().getModifiers()));
    proxy.addAdvice(new Interceptor(name, resource == null ? null : new Resource(resource, pool)));
    return proxy.getProxy();
  }

  private final class Interceptor implements MethodInterceptor {
    private final String bean;
    /** Null if the bean is no resource. */
    private final Resource resource;

    Interceptor(String bean, Resource resource) {
      this.bean = bean;
      this.resource = resource;
    }

    @Override
    public Object invoke(MethodInvocation call) throws Throwable {
      Object[] args = call.getArguments();
      boolean asksForResource = resource != null && args.length == 1 && args[0] == Resource.class;
      return switch (call.getMethod().getName()) {
        case "getConnection" -> getConnection(call);
        case "unwrap" -> asksForResource ? resource : call.proceed();
        case "isWrapperFor" -> asksForResource
            || args[0] == Independent.class && isIndependent(bean) || (Boolean) call.proceed();
        default -> call.proceed();
      };
    }

    private Object getConnection(MethodInvocation call) throws Throwable {
      Scope scope = current();
      // A resource may take its connections from another bean.
      if (isIndependent(bean) || scope != null && scope.isJoining()) {
        return call.proceed();
      }
      if (scope != null && resource != null && call.getArguments().length == 0) {
        return LazyConnection.of(scope, resource);
      }
      return OutsideConnection.of((Connection) call.proceed(), DataSources.this, advice());
    }

    private String advice() {
      return resource == null
          ? "DataSource " + bean + " would commit alone within this transaction: name it in "
              + "gavel.resources, or allow that in gavel.independent"
          : "this connection of " + bean + " would commit alone: "
              + "call getConnection() within the transaction";
    }
  }
}
