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
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.regex.Pattern;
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
  /** The pool of a standby that is down may block for longer than the transaction's timeout. */
  private static final long PROBE_NANOS = TimeUnit.SECONDS.toNanos(2);
  /** Matches a text that the program may have meant for a standby. */
  private static final Pattern QUERY = Pattern.compile("(?is)(?:[\\s(]|/\\*.*?\\*/|--[^\\n]*)*+"
      + "(?:SELECT|WITH|SHOW)\\b(?!.*\\b(?:INTO|UPDATE|DELETE)\\b)");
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

  /** A background attempt to identify a target. Queries wait for it until the deadline. */
  private record Probe(FutureTask<Database> result, long deadlineNanos) {}

  private final String resource;
  private final DataSource pool;
  private final Map<DataSource, Database> databases =
      Collections.synchronizedMap(new WeakHashMap<>());
  private final Map<DataSource, Probe> probes = Collections.synchronizedMap(new WeakHashMap<>());
  private final AtomicBoolean hasSkippedCheck = new AtomicBoolean();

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
   * unknown target costs one of its connections. Either target may be null. A query may run if the
   * wanted target cannot be reached, because that target may be a standby.
   */
  void checkSameDatabase(Connection joined, DataSource first, DataSource wanted, String sql)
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
    Database other = databases.containsKey(wanted) || !QUERY.matcher(sql).lookingAt()
        ? identifyTarget(wanted)
        : probeTarget(wanted);
    if (other != null && !own.hasDataOf(other)) {
      probes.remove(wanted);
      databases.remove(first); // A failover may have outdated either entry.
      databases.remove(wanted);
      throw new SQLFeatureNotSupportedException("the DataSource of " + resource + " now routes "
          + "to another database, but a resource is one database: wrap each pool of the router "
          + "in GavelJta.dataSource(name, pool), and do not make the router a resource", "25000");
    }
  }

  /** Reports whether a query has run although its target was unknown. */
  boolean hasSkippedCheck() {
    return hasSkippedCheck.get();
  }

  /** Returns null if the target does not answer in time. */
  private Database probeTarget(DataSource target) throws SQLException {
    Probe probe = probes.compute(target, this::renewProbe);
    try {
      return probe.result().get(probe.deadlineNanos() - System.nanoTime(), TimeUnit.NANOSECONDS);
    } catch (ExecutionException | TimeoutException e) {
      if (!hasSkippedCheck.getAndSet(true)) {
        System.getLogger("io.github.gaveltx").log(System.Logger.Level.WARNING, "the DataSource of "
            + resource + " routes to a pool that cannot be reached; gavel assumes a standby, and "
            + "runs its queries on the transaction's first connection", e);
      }
      return null;
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new SQLException("the thread was interrupted", e);
    }
  }

  private Probe renewProbe(DataSource target, Probe last) {
    if (last != null && !last.result().isDone()) {
      return last;
    }
    FutureTask<Database> result = new FutureTask<>(() -> identifyTarget(target));
    Thread thread = new Thread(result, "gavel");
    thread.setDaemon(true);
    thread.start();
    return new Probe(result, last == null ? System.nanoTime() + PROBE_NANOS : last.deadlineNanos());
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
