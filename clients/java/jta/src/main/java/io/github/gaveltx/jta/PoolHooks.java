package io.github.gaveltx.jta;

import java.lang.reflect.Field;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.stream.Stream;
import javax.sql.CommonDataSource;
import javax.sql.DataSource;

/** Finds a DataSource of the application that may set a tenant on each connection that it lends. */
final class PoolHooks {
  private static final int MAX_LAYERS = 16;
  private static final String SPRING_AOP = "org.springframework.aop.";
  /** The packages of pools and drivers, whose getConnection sets no tenant. */
  private static final List<String> LIBRARIES = List.of("com.zaxxer.", "org.apache.",
      "com.alibaba.", "com.mchange.", "io.agroal.", "org.postgresql.", "software.amazon.",
      "com.mysql.", "org.mariadb.", "org.h2.", "org.hsqldb.", "oracle.ucp.",
      "org.springframework.", "com.baomidou.", "io.github.gaveltx.");
  /** Tracers set no tenant either, but only their fields show the DataSource below them. */
  private static final List<String> TRACERS =
      List.of("com.p6spy.", "net.ttddyy.", "com.github.gavlyukovskiy.", "io.opentelemetry.");

  /** The fields are those in which a tracer keeps its targets. */
  private record Layer(boolean hasHook, List<Field> fields) {}

  private static final ClassValue<Layer> LAYER = new ClassValue<>() {
    @Override
    protected Layer computeValue(Class<?> type) {
      if (isSpringProxy(type)) {
        return get(type.getSuperclass());
      }
      try {
        Class<?> owner = type.getMethod("getConnection").getDeclaringClass();
        return TRACERS.stream().anyMatch(owner.getName()::startsWith)
            ? new Layer(false, listTargetFields(owner))
            : new Layer(LIBRARIES.stream().noneMatch(owner.getName()::startsWith), List.of());
      } catch (NoSuchMethodException e) {
        throw new IllegalStateException(e);
      } catch (LinkageError e) {
        return new Layer(false, List.of()); // A pool may refer to libraries that are not installed.
      }
    }
  };

  private PoolHooks() {}

  private static boolean isSpringProxy(Class<?> type) {
    return type.getName().contains("$$SpringCGLIB");
  }

  private static List<Field> listTargetFields(Class<?> tracer) {
    return Stream.<Class<?>>iterate(tracer, Objects::nonNull, Class::getSuperclass)
        .flatMap(type -> Stream.of(type.getDeclaredFields()))
        .filter(field -> CommonDataSource.class.isAssignableFrom(field.getType()))
        .filter(Field::trySetAccessible).toList();
  }

  /** Reports whether the application implements or advises getConnection of any layer. */
  static boolean arePresent(DataSource pool) {
    List<DataSource> layers = new ArrayList<>(List.of(pool));
    for (int i = 0; i < Math.min(layers.size(), MAX_LAYERS); i++) {
      DataSource source = layers.get(i);
      Layer layer = LAYER.get(source.getClass());
      boolean isProxy = Stream.of(source.getClass().getInterfaces())
          .anyMatch(type -> type.getName().equals(SPRING_AOP + "framework.Advised"));
      if (layer.hasHook || isProxy && hasAspect(source)) {
        return true;
      }
      List<Object> targets = new ArrayList<>();
      targets.add(Routes.findNext(source));
      if (isProxy) { // The fields of a proxy are empty.
        targets.add(findProxyTarget(source));
      } else {
        layer.fields.forEach(field -> targets.add(read(field, source)));
      }
      for (Object target : targets) {
        if (target instanceof DataSource next && layers.stream().noneMatch(seen -> seen == next)) {
          layers.add(next);
        }
      }
    }
    return false;
  }

  private static boolean hasAspect(DataSource proxy) {
    return Stream.of((Object[]) callSpring(proxy, "framework.Advised", "getAdvisors"))
        .map(advisor -> callSpring(advisor, "Advisor", "getAdvice").getClass().getName())
        .anyMatch(advice -> advice.startsWith(SPRING_AOP + "aspectj.")
            || advice.startsWith(SPRING_AOP + "framework.adapter.")
            || Stream.concat(LIBRARIES.stream(), TRACERS.stream()).noneMatch(advice::startsWith));
  }

  /** This module does not depend on Spring. */
  private static Object callSpring(Object target, String type, String getter) {
    try {
      return Class.forName(SPRING_AOP + type, true, target.getClass().getClassLoader())
          .getMethod(getter).invoke(target);
    } catch (ReflectiveOperationException e) {
      throw new IllegalStateException(e);
    }
  }

  /** Returns null if the proxy looks its target up for each call. */
  private static Object findProxyTarget(DataSource proxy) {
    Object source = callSpring(proxy, "framework.Advised", "getTargetSource");
    return (Boolean) callSpring(source, "TargetSource", "isStatic")
        ? callSpring(source, "TargetSource", "getTarget")
        : null;
  }

  private static Object read(Field field, Object tracer) {
    try {
      return field.get(tracer);
    } catch (ReflectiveOperationException e) {
      throw new IllegalStateException(e);
    }
  }
}
