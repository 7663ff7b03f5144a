package io.github.gaveltx;

import java.lang.reflect.Field;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Optional;
import javax.sql.DataSource;

/**
 * Finds the libraries that choose a replica by {@link Connection#setReadOnly}. Other connections do
 * not get that call, because it costs round trips, and changes the errors of MySQL's driver.
 */
final class Replicas {
  private static final SourceType LAZY_PROXY =
      new SourceType("org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy");

  /** Spring has no getter for the second pool, and no second pool before version 6.1.2. */
  private static final ClassValue<Optional<Field>> READ_ONLY_POOL = new ClassValue<>() {
    @Override
    protected Optional<Field> computeValue(Class<?> proxy) {
      try {
        return Optional.of(LAZY_PROXY.get(proxy).orElse(proxy)
            .getDeclaredField("readOnlyDataSource")).filter(Field::trySetAccessible);
      } catch (NoSuchFieldException e) {
        return Optional.empty();
      }
    }
  };

  private Replicas() {}

  /** Returns the pool of Spring's setReadOnlyDataSource that a source leads to, or null. */
  static DataSource findPool(DataSource source) throws SQLException {
    Object proxy = LAZY_PROXY.find(source);
    Field field = proxy == null ? null : READ_ONLY_POOL.get(proxy.getClass()).orElse(null);
    try {
      return field == null ? null : (DataSource) field.get(proxy);
    } catch (IllegalAccessException e) {
      throw new SQLException("could not read " + field, e);
    }
  }

  /** Makes an unused connection of Spring's lazy proxy borrow from the read-only pool. */
  static void chooseReadOnlyPool(Connection lazy) throws SQLException {
    lazy.setReadOnly(true);
    lazy.getMetaData();
    lazy.setReadOnly(false); // Some versions of Spring have passed the flag on to the pool.
  }
}
