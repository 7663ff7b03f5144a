package io.github.gaveltx;

import java.sql.SQLException;
import java.util.LinkedHashMap;
import java.util.Map;

/** The errors of one transaction's databases that no savepoint has undone. Threads may share it. */
final class DatabaseErrors {
  /** The first error of each resource, oldest first. */
  private final Map<String, SQLException> byResource = new LinkedHashMap<>();
  /** The latest error that a savepoint has undone, or null. */
  private Map.Entry<String, SQLException> undone;

  /** Ignores the errors of the client and of the coordinator. */
  synchronized void add(String resource, Throwable error) {
    if (error instanceof SQLException sql && !(error instanceof GavelException)) {
      byResource.putIfAbsent(resource, sql);
    }
  }

  synchronized void clear(String resource) {
    SQLException error = byResource.remove(resource);
    if (error != null) {
      undone = Map.entry(resource, error);
    }
  }

  /** A nested block may roll back to its savepoint, and still end the transaction by its error. */
  synchronized void restoreIfRethrown(Throwable thrown) {
    if (undone != null && Outcomes.listCauses(thrown).contains(undone.getValue())) {
      add(undone.getKey(), undone.getValue());
    }
  }

  /** Returns the oldest error, or null. */
  synchronized DatabaseFailure findFirst() {
    return byResource.entrySet().stream().findFirst()
        .map(first -> DatabaseFailure.of(first.getKey(), first.getValue())).orElse(null);
  }
}
