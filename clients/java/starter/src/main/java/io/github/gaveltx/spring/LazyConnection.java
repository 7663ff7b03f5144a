package io.github.gaveltx.spring;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.sql.Connection;

/**
 * A connection of one transaction that joins when it is first needed. Hibernate takes one when its
 * transaction begins, and a database that is not used must cost nothing and may be down.
 */
final class LazyConnection implements InvocationHandler {
  /** These connections claim to wrap this, so it can be recognized under other wrappers. */
  interface Marker {}

  private final Scope scope;
  private final DataSources.Resource resource;
  private volatile boolean closed;

  private LazyConnection(Scope scope, DataSources.Resource resource) {
    this.scope = scope;
    this.resource = resource;
  }

  static Connection of(Scope scope, DataSources.Resource resource) {
    return Proxies.of(Connection.class, new LazyConnection(scope, resource));
  }

  @Override
  public Object invoke(Object proxy, Method method, Object[] args) throws Throwable {
    switch (method.getName()) {
      case "toString":
        return "connection of gavel to " + resource.name();
      case "close":
        closed = true;
        return null;
      case "isClosed":
        return closed;
      case "getAutoCommit":
        return false;
      case "getWarnings", "clearWarnings":
        return null;
      case "isWrapperFor":
        if (args[0] == Marker.class) {
          return true;
        }
        break;
      case "setAutoCommit", "commit", "rollback":
        if (!scope.hasJoined(resource)) {
          return null; // There is no work to end, and later work joins anyway.
        }
        if (method.getName().equals("rollback") && args == null && scope.deferRollback()) {
          return null;
        }
        break;
      default:
        break;
    }
    return Proxies.forward(scope.join(resource), method, args);
  }
}
