package io.github.gaveltx.jta;

import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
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
  private static final String CURE = "wrap each pool of the router in "
      + "GavelJta.dataSource(name, pool), and do not make the router a resource";
  /** The pool of a standby that is down may block for longer than the transaction's timeout. */
  private static final long PROBE_NANOS = TimeUnit.SECONDS.toNanos(2);
  /** Matches a text that the program may have meant for a replica. */
  private static final Pattern QUERY = Pattern.compile("(?is)(?:[\\s(]|/\\*.*?\\*/|--[^\\n]*)*+"
      + "(?:SELECT|WITH|SHOW|SET|VALUES|TABLE)\\b(?!.*\\b(?:INTO|UPDATE|DELETE)\\b)");
  /** The last method belongs to Spring's DelegatingDataSource. */
  private static final Set<String> GETTERS =
      Set.of("determineTargetDataSource", "determineDataSource", "getTargetDataSource");

  private static final ClassValue<Optional<Method>> GETTER = new ClassValue<>() {
    @Override
    protected Optional<Method> computeValue(Class<?> source) {
      return listClasses(source)
          .flatMap(type -> GETTERS.stream().flatMap(name -> findMethod(type, name))).findFirst();
    }
  };

  /** The fields of a class for pools. The list is empty unless they can hold several pools. */
  private static final ClassValue<List<Field>> POOL_FIELDS = new ClassValue<>() {
    @Override
    protected List<Field> computeValue(Class<?> source) {
      try {
        List<Field> fields = listClasses(source)
            .flatMap(type -> Stream.of(type.getDeclaredFields()))
            .filter(f -> isContainer(f) || isPool(f.getType()) && f.trySetAccessible()).toList();
        return fields.size() == 1 && !isContainer(fields.get(0)) ? List.of() : fields;
      } catch (LinkageError | TypeNotPresentException e) {
        return List.of(); // The fields of a pool may refer to libraries that are not installed.
      }
    }
  };

  /** A background attempt to identify a target. Queries wait for it until the deadline. */
  private record Probe(FutureTask<Database> result, Thread thread, long deadlineNanos) {}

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

  private static Stream<Class<?>> listClasses(Class<?> source) {
    return Stream.iterate(source, Objects::nonNull, Class::getSuperclass);
  }

  /** A decorator may have two fields that lead to one pool, so the values decide. */
  private static boolean hasSeveralPools(DataSource source) throws SQLException {
    Set<DataSource> pools = new HashSet<>();
    for (Field field : POOL_FIELDS.get(source.getClass())) {
      if (isContainer(field)) {
        return true;
      }
      try {
        if (field.get(source) instanceof DataSource pool) {
          pools.add(findTarget(pool));
        }
      } catch (IllegalAccessException e) {
        throw new SQLException("could not read " + field, e);
      }
    }
    return pools.size() > 1;
  }

  private static boolean isContainer(Field field) {
    Class<?> type = field.getType();
    return isPool(type.getComponentType())
        || field.getGenericType() instanceof ParameterizedType generic
        && Stream.of(Map.class, Iterable.class, ThreadLocal.class)
            .anyMatch(container -> container.isAssignableFrom(type))
        && Stream.of(generic.getActualTypeArguments()).anyMatch(Routes::isPool);
  }

  private static boolean isPool(Type type) {
    return type instanceof Class<?> known && DataSource.class.isAssignableFrom(known);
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
    return findTarget(pool);
  }

  private static DataSource findTarget(DataSource pool) {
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

  /** Returns the next layer, the source itself if none is known, or null without a target. */
  static DataSource findNext(DataSource source) {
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
   * Refuses a result of {@link #findTarget()} that is itself a router. Only a second connection
   * could show the choice of that router, and borrowing one can deadlock a full pool.
   */
  void checkVisible(DataSource target) throws SQLException {
    if (target != null && hasSeveralPools(target)) {
      throw newRefusal("has several pools and hides its choice, so all statements of a "
          + "transaction would use the first pool: " + CURE + ". For a primary and its replicas, "
          + "add a method determineTargetDataSource() to " + target.getClass().getName());
    }
  }

  /**
   * Checks that the connection from the first target has the data of the wanted target. An unknown
   * target costs one of its connections. Either target may be null. A query also runs if its target
   * does not answer, because a standby may be down.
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
    Database other = databases.containsKey(wanted) || mayWrite(sql)
        ? identifyTarget(wanted)
        : probeTarget(wanted);
    if (other != null && !own.hasDataOf(other)) {
      probes.remove(wanted);
      databases.remove(first); // A failover may have outdated either entry.
      databases.remove(wanted);
      throw newRefusal("now routes to another database, but a resource is one database: " + CURE);
    }
  }

  static boolean mayWrite(String sql) {
    return !QUERY.matcher(sql).lookingAt();
  }

  private SQLException newRefusal(String problem) {
    return new SQLFeatureNotSupportedException(describe(problem), "25000");
  }

  private String describe(String problem) {
    return "the DataSource of " + resource + " " + problem;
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
        System.getLogger("io.github.gaveltx").log(System.Logger.Level.WARNING,
            describe("routes to a pool that cannot be reached; gavel assumes a standby, and runs "
                + "its queries on the transaction's first connection"), e);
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
    Thread thread = new Thread(result, "gavel-probe-" + resource);
    thread.setDaemon(true);
    thread.start();
    return new Probe(
        result, thread, last == null ? System.nanoTime() + PROBE_NANOS : last.deadlineNanos());
  }

  void interruptProbes() {
    probes.forEach((target, probe) -> probe.thread().interrupt());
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
