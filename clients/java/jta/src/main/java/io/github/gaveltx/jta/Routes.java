package io.github.gaveltx.jta;

import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import java.util.Collections;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.stream.Stream;
import javax.sql.DataSource;

/**
 * The targets of a resource whose pool may be a router. A resource has one connection in each
 * transaction, so a statement for another target would run at the first target's database.
 *
 * <p>JDBC cannot ask a router for its target, so this class calls methods that may be protected:
 * determineTargetDataSource of Spring's AbstractRoutingDataSource, and determineDataSource of
 * dynamic-datasource. Any other router must pass {@code unwrap} on to a closeable pool.
 */
final class Routes {
  private static final int MAX_WRAPPERS = 16;
  /** The last method belongs to Spring's DelegatingDataSource. */
  private static final Set<String> GETTERS =
      Set.of("determineTargetDataSource", "determineDataSource", "getTargetDataSource");

  private static final ClassValue<Optional<Method>> GETTER = new ClassValue<>() {
    @Override
    protected Optional<Method> computeValue(Class<?> source) {
      return Stream.<Class<?>>iterate(source, Objects::nonNull, Class::getSuperclass)
          .flatMap(type -> GETTERS.stream().flatMap(name -> findMethod(type, name))).findFirst();
    }
  };

  private final String resource;
  private final DataSource pool;
  private final Map<DataSource, Database> databases =
      Collections.synchronizedMap(new WeakHashMap<>());

  Routes(String resource, DataSource pool) {
    this.resource = resource;
    this.pool = pool;
  }

  private static Stream<Method> findMethod(Class<?> type, String name) {
    try {
      return Stream.of(type.getDeclaredMethod(name)).filter(Method::trySetAccessible);
    } catch (NoSuchMethodException | LinkageError e) {
      return Stream.empty(); // The methods of a pool may refer to libraries that are not installed.
    }
  }

  /** Returns the pool that would lend the next connection, or null if a router has no target. */
  DataSource findTarget() {
    DataSource target = pool;
    for (int i = 0; i < MAX_WRAPPERS; i++) {
      DataSource next = findNext(target);
      if (next == null || next == target) {
        return next;
      }
      target = next;
    }
    return target;
  }

  private static DataSource findNext(DataSource source) {
    Method getter = GETTER.get(source.getClass()).orElse(null);
    try {
      Object next = source;
      if (getter != null) {
        next = getter.invoke(source);
      } else if (!(source instanceof AutoCloseable) && source.isWrapperFor(AutoCloseable.class)) {
        next = source.unwrap(AutoCloseable.class);
      }
      return next instanceof DataSource found ? found : source;
    } catch (ReflectiveOperationException | SQLException | RuntimeException e) {
      System.getLogger("io.github.gaveltx")
          .log(System.Logger.Level.DEBUG, "the target of a DataSource is unknown", e);
      return getter == null ? source : null;
    }
  }

  /**
   * Throws unless the connection from the first target has the data of the wanted target. An
   * unknown target costs one of its connections. Either target may be null.
   */
  void checkSameDatabase(Connection joined, DataSource first, DataSource wanted)
      throws SQLException {
    if (first == null || wanted == null || wanted == first) {
      return;
    }
    // Storing this first prevents a deadlock with transactions that switch the opposite way.
    Database own = databases.get(first);
    if (own == null) {
      own = Database.read(joined);
      databases.put(first, own);
    }
    if (!own.hasDataOf(identifyTarget(wanted))) {
      databases.remove(first); // A failover may have outdated either entry.
      databases.remove(wanted);
      throw new SQLFeatureNotSupportedException("the DataSource of " + resource + " now routes "
          + "to another database, but a resource is one database: wrap each pool of the router "
          + "in GavelJta.dataSource(name, pool), and do not make the router a resource", "25000");
    }
  }

  private Database identifyTarget(DataSource target) throws SQLException {
    Database database = databases.get(target);
    if (database == null) {
      try (Connection connection = target.getConnection()) {
        database = Database.read(connection);
        databases.put(target, database);
      }
    }
    return database;
  }
}
