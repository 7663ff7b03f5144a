package io.github.gaveltx;

import static io.github.gaveltx.Assignment.ROLE;
import static io.github.gaveltx.Assignment.USER;

import io.github.gaveltx.Assignment.Scope;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;

/**
 * Ends a local setting with the inner transaction that has set it, although all such transactions
 * share one session. "Local settings" in docs/internals/clients.md has the algorithm and the maps.
 */
final class LocalSettings {
  /** These determine who may change the other settings. The first one resets the second. */
  private static final List<String> IDENTITY = List.of(USER, ROLE);

  /** The values before an assignment: the sender's, base's if that has changed, and the latest. */
  private record Change(String previous, String base, String latest) {}

  private final SettingStatements server;
  private final Map<String, String> base = new TreeMap<>();
  /** A missing value is unknown. */
  private final Map<String, String> current = new HashMap<>();
  private final Map<String, String> latest = new TreeMap<>();
  private final Map<String, Map<String, String>> setters = new HashMap<>();
  private final Map<String, Map<String, String>> owns = new HashMap<>();
  /** The assignments for each transaction and name, the last one at the end. */
  private final Map<List<String>, List<Change>> changes = new HashMap<>();
  private volatile boolean isTracking;
  private boolean hasWarned;

  LocalSettings(SettingStatements server) {
    this.server = server;
  }

  /** Reports whether an inner transaction has made a local assignment. */
  boolean isTracking() {
    return isTracking;
  }

  /** Gets the session ready for a text. The transaction must not be in its failed state. */
  void enter(String inner, List<Assignment> assignments) throws SQLException {
    switchTo(listExpected(inner));
    // An empty part is a computed or invalid name.
    List<String> names = assignments.stream().filter(a -> a.scope() == Scope.LOCAL)
        .map(Assignment::name).filter(name -> !("." + name + ".").contains("..")).toList();
    if (inner.isEmpty() || names.isEmpty()) {
      return;
    }
    Set<String> untracked = new LinkedHashSet<>(IDENTITY);
    untracked.addAll(names);
    untracked.removeAll(base.keySet());
    Map<String, String> values = server.read(untracked, true);
    List.of(base, current, latest).forEach(map -> map.putAll(values));
    values.keySet().forEach(this::recordSetter);
    isTracking = true;
    // With an entry in own, no rollback can move a local value into base.
    Map<String, String> own = owns.computeIfAbsent(inner, key -> new HashMap<>());
    names.stream().filter(base::containsKey).forEach(name -> own.put(name, current.get(name)));
  }

  /** Gives deferred triggers the last value that was set for each name. */
  void useLatest() throws SQLException {
    switchTo(latest);
  }

  /** Records the values that a text has left. The text must have succeeded. */
  void leave(String inner, List<Assignment> assignments) throws SQLException {
    Map<String, Scope> scopes = new HashMap<>();
    for (Assignment assignment : assignments) {
      listNames(assignment).forEach(name -> scopes.put(name, assignment.scope()));
      if (!inner.isEmpty() && assignment.scope() == Scope.LOCAL
          && !base.containsKey(assignment.name())) {
        warnOnce();
      }
    }
    Map<String, String> values = server.read(scopes.keySet(), false);
    for (Assignment assignment : assignments) {
      for (String name : listNames(assignment)) {
        if (assignment.scope() != Scope.ROLLBACK) {
          recordSetter(name);
        }
        current.compute(name, (key, old) -> values.get(key));
      }
    }
    values.forEach((name, value) -> recordValue(inner, scopes.get(name), name, value));
  }

  private void warnOnce() {
    if (!hasWarned) {
      hasWarned = true;
      Background.LOG.log(System.Logger.Level.WARNING, "a local setting will outlive its inner "
          + "transaction: its name must be a constant or a parameter, and its value readable");
    }
  }

  /** Returns the tracked names that an assignment changes. RESET ALL keeps the identity. */
  private Collection<String> listNames(Assignment assignment) {
    if (!assignment.name().equals(Assignment.ALL)) {
      return base.containsKey(assignment.name()) ? List.of(assignment.name()) : List.of();
    }
    return base.keySet().stream()
        .filter(name -> assignment.scope() == Scope.ROLLBACK || !IDENTITY.contains(name)).toList();
  }

  private void recordSetter(String name) {
    Map<String, String> identity = new HashMap<>();
    IDENTITY.forEach(key -> identity.put(key, current.getOrDefault(key, base.get(key))));
    setters.put(name, identity);
  }

  private void recordValue(String inner, Scope scope, String name, String value) {
    String previous = listExpected(inner).get(name);
    Map<String, String> own = owns.getOrDefault(inner, Map.of());
    Map<String, String> owner = own.containsKey(name) ? own : base;
    List<Change> past = changes.computeIfAbsent(List.of(inner, name), key -> new ArrayList<>());
    if (scope != Scope.ROLLBACK) {
      past.add(new Change(previous, scope == Scope.SESSION ? base.get(name) : null,
          latest.get(name)));
      // A session-wide value stays in own too. A rollback may make it local again.
      List.of(owner, scope == Scope.SESSION ? base : owner, latest)
          .forEach(map -> map.put(name, value));
    } else if (!value.equals(previous)) {
      latest.put(name, value);
      undoChanges(past, name, value);
      owner.put(name, value);
    }
  }

  /** Undoes the assignments since the sender last had the value that a rollback has restored. */
  private void undoChanges(List<Change> past, String name, String value) {
    int start = past.stream().map(Change::previous).toList().lastIndexOf(value);
    while (start >= 0 && past.size() > start) {
      Change change = past.remove(past.size() - 1);
      latest.put(name, change.latest());
      if (change.base() != null) {
        base.put(name, change.base());
      }
    }
  }

  private Map<String, String> listExpected(String inner) {
    Map<String, String> expected = new TreeMap<>(base);
    expected.putAll(owns.getOrDefault(inner, Map.of()));
    return expected;
  }

  private void switchTo(Map<String, String> wanted) throws SQLException {
    if (current.equals(wanted)) {
      return;
    }
    List<Map.Entry<String, String>> writes = new ArrayList<>();
    wanted.forEach((name, value) -> {
      if (!IDENTITY.contains(name) && !value.equals(current.get(name))) {
        IDENTITY.forEach(key -> addWrite(writes, key, setters.get(name).get(key)));
        addWrite(writes, name, value);
      }
    });
    IDENTITY.forEach(key -> addWrite(writes, key, wanted.get(key)));
    server.write(writes);
  }

  private void addWrite(List<Map.Entry<String, String>> writes, String name, String value) {
    if (!value.equals(current.put(name, value))) {
      writes.add(Map.entry(name, value));
      if (name.equals(USER)) {
        current.remove(ROLE);
      }
    }
  }
}
