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

  /** Reports whether the application implements getConnection of a pool or of its targets. */
  static boolean arePresent(DataSource pool) {
    List<DataSource> layers = new ArrayList<>(List.of(pool));
    for (int i = 0; i < Math.min(layers.size(), MAX_LAYERS); i++) {
      DataSource source = layers.get(i);
      Layer layer = LAYER.get(source.getClass());
      if (layer.hasHook) {
        return true;
      }
      List<Object> targets = new ArrayList<>();
      targets.add(Routes.findNext(source));
      layer.fields.forEach(field -> targets.add(read(field, source)));
      for (Object target : targets) {
        if (target instanceof DataSource next && layers.stream().noneMatch(seen -> seen == next)) {
          layers.add(next);
        }
      }
    }
    return false;
  }

  /** Returns the next layer. The fields of a proxy from Spring are empty, so that is its bean. */
  private static Object read(Field field, Object tracer) {
    try {
      if (!isSpringProxy(tracer.getClass())) {
        return field.get(tracer);
      }
      return Class.forName("org.springframework.aop.framework.AopProxyUtils", true,
          tracer.getClass().getClassLoader()).getMethod("getSingletonTarget", Object.class)
          .invoke(null, tracer);
    } catch (ReflectiveOperationException e) {
      throw new IllegalStateException(e);
    }
  }
}
