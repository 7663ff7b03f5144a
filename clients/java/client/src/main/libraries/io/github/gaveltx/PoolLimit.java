package io.github.gaveltx;

import java.lang.reflect.Method;
import java.sql.SQLException;
import java.util.Optional;
import javax.sql.DataSource;

/**
 * The pool behind a DataSource. JDBC has no call for a pool's size, so only HikariCP's is known.
 *
 * @param size is the maximum number of connections, or 0 if that is unknown
 */
record PoolLimit(Object pool, int size) {
  /** Some versions of HikariCP apply their default only when the pool starts. */
  private static final int DEFAULT_SIZE = 10;

  private record Hikari(Class<?> type, Method getSize) {}

  private static final ClassValue<Optional<Hikari>> HIKARI = new ClassValue<>() {
    @Override
    protected Optional<Hikari> computeValue(Class<?> source) {
      try {
        Class<?> type =
            Class.forName("com.zaxxer.hikari.HikariDataSource", false, source.getClassLoader());
        return Optional.of(new Hikari(type, type.getMethod("getMaximumPoolSize")));
      } catch (ReflectiveOperationException e) {
        return Optional.empty(); // The application uses another pool.
      }
    }
  };

  /** Finds the current pool, because a routing DataSource may choose another one each time. */
  static PoolLimit of(DataSource source) {
    Hikari hikari = HIKARI.get(source.getClass()).orElse(null);
    try {
      if (hikari != null && source.isWrapperFor(hikari.type())) {
        Object pool = source.unwrap(hikari.type());
        int size = (Integer) hikari.getSize().invoke(pool);
        return new PoolLimit(pool, size > 0 ? size : DEFAULT_SIZE);
      }
    } catch (SQLException | ReflectiveOperationException | RuntimeException e) {
      // Many wrappers implement only getConnection, and they can still join.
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
