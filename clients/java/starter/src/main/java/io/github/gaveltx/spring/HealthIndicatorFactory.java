package io.github.gaveltx.spring;

import io.github.gaveltx.Gavel;
import io.github.gaveltx.GavelException;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.util.stream.Stream;
import org.springframework.beans.factory.FactoryBean;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.context.annotation.Condition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotatedTypeMetadata;
import org.springframework.util.ClassUtils;

/**
 * Creates a health indicator that is UP while a coordinator is in charge. It uses reflection,
 * because Spring Boot 3 and 4 have the same interface in different packages.
 */
final class HealthIndicatorFactory implements FactoryBean<Object> {
  private static final ClassLoader LOADER = HealthIndicatorFactory.class.getClassLoader();
  /** It is null without Actuator. */
  private static final Class<?> TYPE = Stream.of(
          "org.springframework.boot.health.contributor.HealthIndicator",
          "org.springframework.boot.actuate.health.HealthIndicator")
      .filter(name -> ClassUtils.isPresent(name, LOADER)).findFirst()
      .map(name -> ClassUtils.resolveClassName(name, LOADER)).orElse(null);

  /** Follows Boot's settings. */
  static final class IsEnabled implements Condition {
    @Override
    public boolean matches(ConditionContext context, AnnotatedTypeMetadata metadata) {
      Environment settings = context.getEnvironment();
      boolean byDefault =
          settings.getProperty("management.health.defaults.enabled", Boolean.class, true);
      return TYPE != null && !settings.getProperty("gavel.test-mode", Boolean.class, false)
          && settings.getProperty("management.health.gavel.enabled", Boolean.class, byDefault);
    }
  }

  /** It is lazy, because Spring creates a FactoryBean early to learn its type. */
  private final ObjectProvider<Gavel> gavel;

  HealthIndicatorFactory(ObjectProvider<Gavel> gavel) {
    this.gavel = gavel;
  }

  @Override
  public Class<?> getObjectType() {
    return TYPE;
  }

  @Override
  public Object getObject() {
    return Proxy.newProxyInstance(LOADER, new Class<?>[] {TYPE}, (proxy, method, args) -> {
      if (method.getDeclaringClass() == Object.class) {
        return method.getName().equals("equals") ? proxy == args[0] : method.invoke(this);
      }
      return method.isDefault()
          ? InvocationHandler.invokeDefault(proxy, method, args)
          : checkHealth(method.getReturnType());
    });
  }

  private Object checkHealth(Class<?> health) throws ReflectiveOperationException {
    Object builder = health.getMethod("up").invoke(null);
    try {
      gavel.getObject().ping();
    } catch (GavelException e) {
      builder.getClass().getMethod("down", Throwable.class).invoke(builder, e);
    }
    return builder.getClass().getMethod("build").invoke(builder);
  }
}
