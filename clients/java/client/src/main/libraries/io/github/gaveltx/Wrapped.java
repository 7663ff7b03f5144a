package io.github.gaveltx;

import java.lang.management.ManagementFactory;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;

/**
 * A connection as the program gave it, and the driver below its pools, tracers and firewalls. The
 * program's statements pass through the wrappers. The client's own statements go to the driver.
 *
 * @param driverType is null if the wrappers hide the driver
 * @param driver is the driver's connection at the time of the join, or else the outer connection
 */
record Wrapped(Connection outer, Class<? extends Connection> driverType, Connection driver) {
  private static final boolean HAS_AGENT = hasJavaAgent();

  /** Finds drivers that the client is not compiled against, by their connection types. */
  static final class Finder extends ClassValue<List<Class<? extends Connection>>> {
    private final List<String> typeNames;

    Finder(String... typeNames) {
      this.typeNames = List.of(typeNames);
    }

    @Override
    protected List<Class<? extends Connection>> computeValue(Class<?> wrapper) {
      Set<Class<? extends Connection>> types = new LinkedHashSet<>();
      for (Class<?> user : List.of(wrapper, Wrapped.class)) {
        for (String name : typeNames) {
          try {
            Class<?> type = Class.forName(name, false, user.getClassLoader());
            types.add(type.asSubclass(Connection.class));
          } catch (ClassNotFoundException e) {
            Background.LOG.log(System.Logger.Level.TRACE, "a driver is not installed", e);
          }
        }
      }
      return List.copyOf(types);
    }

    Wrapped inspect(Connection outer) {
      for (Class<? extends Connection> type : get(outer.getClass())) {
        try {
          if (outer.isWrapperFor(type)) {
            return new Wrapped(outer, type, Objects.requireNonNull(outer.unwrap(type)));
          }
        } catch (SQLException | RuntimeException e) {
          Background.LOG.log(System.Logger.Level.DEBUG, "a wrapper cannot unwrap", e);
        }
      }
      return new Wrapped(outer, null, outer);
    }
  }

  /**
   * Returns the connection for a statement of the client. A wrapper may have switched to another
   * session, and the checks of the branch must run where the program's statements ran.
   */
  Connection findDriver() throws SQLException {
    // The pool may have lent the driver's connection to another user.
    if (outer.isClosed()) {
      throw new SQLException("the connection was closed within the transaction", "08003");
    }
    return driverType == null ? outer : outer.unwrap(driverType);
  }

  /** Ends the session. Some pools reject or ignore abort. */
  void abortSession() throws SQLException {
    if (!outer.isClosed()) {
      Connection current = driver;
      try {
        current = findDriver();
      } catch (SQLException e) {
        Background.LOG.log(System.Logger.Level.DEBUG, "a wrapper cannot unwrap", e);
      }
      current.abort(Runnable::run);
    }
  }

  /** HikariCP rolls a returned connection back only after a use that it has seen. */
  void markUsed() throws SQLException {
    outer.getMetaData();
  }

  /**
   * Reports whether a wrapper or an agent may read the texts of statements. JDBC cannot tell, so
   * only HikariCP directly above the driver is known not to read them.
   */
  boolean isObserved() throws SQLException {
    return HAS_AGENT || outer != driver && !isOnlyHikari();
  }

  /** Reports whether HikariCP is the only wrapper. */
  boolean isOnlyHikari() throws SQLException {
    return Eviction.isFromHikari(outer) && outer.unwrap(Connection.class) == driver;
  }

  /** An agent instruments the classes of the driver itself. */
  private static boolean hasJavaAgent() {
    try {
      return ManagementFactory.getRuntimeMXBean().getInputArguments().stream()
          .anyMatch(argument -> argument.startsWith("-javaagent:"));
    } catch (LinkageError | SecurityException e) {
      Background.LOG.log(System.Logger.Level.DEBUG, "the options of the JVM are unknown", e);
      return true;
    }
  }
}
