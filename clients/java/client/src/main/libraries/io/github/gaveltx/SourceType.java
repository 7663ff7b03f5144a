package io.github.gaveltx;

import java.sql.SQLException;
import java.util.Optional;
import javax.sql.DataSource;

/** A class of DataSource from a library that the client is not compiled against. */
final class SourceType extends ClassValue<Optional<Class<?>>> {
  private final String name;

  SourceType(String name) {
    this.name = name;
  }

  @Override
  protected Optional<Class<?>> computeValue(Class<?> source) {
    try {
      return Optional.of(Class.forName(name, false, source.getClassLoader()));
    } catch (ClassNotFoundException e) {
      return Optional.empty(); // The application does not use the library.
    }
  }

  /** Returns the DataSource of this class that a source currently leads to, or null. */
  Object find(DataSource source) {
    Class<?> type = get(source.getClass()).orElse(null);
    try {
      return type != null && source.isWrapperFor(type) ? source.unwrap(type) : null;
    } catch (SQLException | RuntimeException e) {
      // Many wrappers implement only getConnection, and they can still join.
      Background.LOG.log(System.Logger.Level.DEBUG, "a DataSource cannot unwrap", e);
      return null;
    }
  }
}
