package io.github.gaveltx.jta;

import java.util.List;
import javax.sql.DataSource;

/** Finds a DataSource of the application that may set a tenant on each connection that it lends. */
final class PoolHooks {
  /** The packages of pools, drivers and tracers, whose getConnection sets no tenant. */
  private static final List<String> LIBRARIES = List.of("com.zaxxer.", "org.apache.",
      "com.alibaba.", "com.mchange.", "io.agroal.", "org.postgresql.", "software.amazon.",
      "com.mysql.", "org.mariadb.", "org.h2.", "org.hsqldb.", "oracle.ucp.",
      "org.springframework.", "com.baomidou.", "com.p6spy.", "net.ttddyy.",
      "com.github.gavlyukovskiy.", "io.opentelemetry.", "io.github.gaveltx.");

  private static final ClassValue<Boolean> HAS_HOOK = new ClassValue<>() {
    @Override
    protected Boolean computeValue(Class<?> type) {
      if (type.getName().contains("$$SpringCGLIB")) {
        return get(type.getSuperclass());
      }
      try {
        String owner = type.getMethod("getConnection").getDeclaringClass().getName();
        return LIBRARIES.stream().noneMatch(owner::startsWith);
      } catch (NoSuchMethodException e) {
        throw new IllegalStateException(e);
      } catch (LinkageError e) {
        return false; // The methods of a pool may refer to libraries that are not installed.
      }
    }
  };

  private PoolHooks() {}

  /** Reports whether the application implements getConnection of a pool or of its targets. */
  static boolean arePresent(DataSource pool) {
    return Routes.listLayers(pool).stream().anyMatch(layer -> HAS_HOOK.get(layer.getClass()));
  }
}
