package io.github.gaveltx;

import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * The settings with which a driver of MySQL or MariaDB moves a connection to another session. The
 * URL of MariaDB's driver has all of its settings, including those that were given as properties.
 */
final class Failover {
  /** A mode of high availability, such as "sequential:", would precede the slashes. */
  private static final Pattern WITHOUT_MODE = Pattern.compile("jdbc:\\w+://");
  private static final String REPLICATION = "com.mysql.cj.jdbc.ha.ReplicationConnection";

  private final Wrapped wrapped;
  private final String url;

  Failover(Wrapped wrapped) throws SQLException {
    this.wrapped = wrapped;
    this.url = String.valueOf(wrapped.outer().getMetaData().getURL());
  }

  /** Reports whether the driver may continue in a new session. An unknown driver may. */
  boolean mayReconnect() {
    if (wrapped.driverType() == null || Proxy.isProxyClass(wrapped.driver().getClass())) {
      return true; // MySQL's driver uses a proxy for several hosts.
    }
    return wrapped.driverType().getName().startsWith("com.mysql.")
        ? hasAutoReconnect()
        : !WITHOUT_MODE.matcher(url).lookingAt() || url.contains("autoReconnect");
  }

  /** The URL of MySQL's driver lacks the settings that were given as properties. */
  private boolean hasAutoReconnect() {
    try {
      Object settings = wrapped.driverType().getMethod("getPropertySet").invoke(wrapped.driver());
      Object setting = settings.getClass().getMethod("getBooleanProperty", String.class)
          .invoke(settings, "autoReconnect");
      return !Boolean.FALSE.equals(setting.getClass().getMethod("getValue").invoke(setting));
    } catch (ReflectiveOperationException | RuntimeException e) {
      Background.LOG.log(System.Logger.Level.DEBUG, "the driver's settings are unknown", e);
      return true;
    }
  }

  /** Reports whether a read-only connection uses a replica. */
  boolean hasReplicas() {
    return url.contains(":replication:") || Stream.of(wrapped.driver().getClass().getInterfaces())
        .anyMatch(type -> type.getName().equals(REPLICATION));
  }

  /** Reports whether the driver repeats the open transaction in the new session. */
  boolean replaysTransactions() {
    return url.contains("transactionReplay=true");
  }
}
