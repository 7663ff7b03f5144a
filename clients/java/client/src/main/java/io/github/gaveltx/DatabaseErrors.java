package io.github.gaveltx;

import java.sql.SQLException;
import java.util.LinkedHashMap;
import java.util.Map;

/** The errors of one transaction's databases that no savepoint has undone. Threads may share it. */
final class DatabaseErrors {
  /** The first error of each resource, oldest first. */
  private final Map<String, DatabaseFailure> byResource = new LinkedHashMap<>();

  /** Ignores the errors of the client and of the coordinator. */
  synchronized void add(String resource, Throwable error) {
    if (error instanceof SQLException sql && !(error instanceof GavelException)) {
      byResource.putIfAbsent(resource, DatabaseFailure.of(resource, sql));
    }
  }

  synchronized void clear(String resource) {
    byResource.remove(resource);
  }

  /** Returns the oldest error, or null. */
  synchronized DatabaseFailure findFirst() {
    return byResource.values().stream().findFirst().orElse(null);
  }
}
