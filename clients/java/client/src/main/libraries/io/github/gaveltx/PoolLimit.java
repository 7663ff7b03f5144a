package io.github.gaveltx;

import java.lang.reflect.Method;
import javax.sql.DataSource;

/**
 * The pool behind a DataSource. JDBC has no call for a pool's size, so only HikariCP's is known.
 *
 * @param size is the maximum number of connections, or 0 if that is unknown
 */
record PoolLimit(Object pool, int size) {
  /** Some versions of HikariCP apply their default only when the pool starts. */
  private static final int DEFAULT_SIZE = 10;

  private static final SourceType HIKARI = new SourceType("com.zaxxer.hikari.HikariDataSource");

  private static final ClassValue<Method> GET_SIZE = new ClassValue<>() {
    @Override
    protected Method computeValue(Class<?> source) {
      try {
        return HIKARI.get(source).orElseThrow().getMethod("getMaximumPoolSize");
      } catch (NoSuchMethodException e) {
        throw new IllegalStateException(e);
      }
    }
  };

  /** Finds the current pool, because a routing DataSource may choose another one each time. */
  static PoolLimit of(DataSource source) {
    Object pool = HIKARI.find(source);
    try {
      if (pool != null) {
        int size = (Integer) GET_SIZE.get(source.getClass()).invoke(pool);
        return new PoolLimit(pool, size > 0 ? size : DEFAULT_SIZE);
      }
    } catch (ReflectiveOperationException | RuntimeException e) {
      Background.LOG.log(System.Logger.Level.DEBUG, "the size of a pool is unknown", e);
    }
    return new PoolLimit(source, 0);
  }

  /** Reports whether all connections are lent and a thread waits, or else returns the guess. */
  boolean isExhausted(boolean guess) {
    try {
      if (size > 0) {
        Method getBean = pool.getClass().getMethod("getHikariPoolMXBean");
        Object bean = getBean.invoke(pool);
        Class<?> type = getBean.getReturnType();
        return (Integer) type.getMethod("getActiveConnections").invoke(bean) >= size
            && (guess || (Integer) type.getMethod("getThreadsAwaitingConnection").invoke(bean) > 0);
      }
    } catch (ReflectiveOperationException | RuntimeException e) {
      Background.LOG.log(System.Logger.Level.DEBUG, "the usage of a pool is unknown", e);
    }
    return guess;
  }
}
