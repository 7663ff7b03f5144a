package io.github.gaveltx;

import static io.github.gaveltx.Assignment.ALL;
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
import java.util.WeakHashMap;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Gives each helper its own settings, although all helpers share one session. "Settings" in
 * clients/DESIGN.md has the algorithm and the maps.
 */
final class LocalSettings {
  /** These determine who may change the other settings. The first one resets the second. */
  private static final List<String> IDENTITY = List.of(USER, ROLE);

  /** The values of a session on which no settings were made. */
  private static final Set<String> DEFAULTS = Set.of("", "none", "\"$user\", public");

  /**
   * The values before an assignment.
   *
   * @param previous was the sender's value
   * @param session was the value of its loan or of base, and is null if the loan had none
   */
  private record Change(String previous, boolean isSessionWide, String session, String latest) {}

  private record Key(Helper helper, String name) {}

  private final SettingStatements server;
  private final Map<String, String> base = new TreeMap<>();
  /** A missing value is unknown. */
  private final Map<String, String> current = new HashMap<>();
  private final Map<String, String> latest = new TreeMap<>();
  private final Map<String, Map<String, String>> setters = new HashMap<>();
  /** An entry outlasts its helper, which may be reopened. */
  private final Map<Helper, Map<String, String>> owns = new WeakHashMap<>();
  /** The values that each loan has from its pool or an earlier base. They are not passed on. */
  private final Map<Helper, Map<String, String>> adopted = new WeakHashMap<>();
  private final Set<Helper> openLoans = ConcurrentHashMap.newKeySet();
  /** The assignments for each sender and name, the last one at the end. */
  private final Map<Key, List<Change>> changes = new HashMap<>();
  /** The outer block has set these names, so it keeps their values at the end of a loan. */
  private final Set<String> blockNames = ConcurrentHashMap.newKeySet();
  /** The program has chosen the values of these names in base. */
  private final Set<String> assigned = ConcurrentHashMap.newKeySet();
  private volatile boolean hasBlockSent;
  private volatile boolean isTracking;

  LocalSettings(SettingStatements server) {
    this.server = server;
  }

  /** Reports whether a helper has made an assignment. */
  boolean isTracking() {
    return isTracking;
  }

  /** Follows each text of the outer block, and sends nothing. */
  void noteBlock(List<Assignment> assignments) {
    hasBlockSent = true;
    for (Assignment assignment : assignments) {
      blockNames.add(assignment.name());
      assigned.add(assignment.name());
    }
  }

  /** Records that a loan has begun or ended. Any thread may call it. */
  void noteLoan(Helper loan, boolean isOpen) {
    if (isOpen) {
      openLoans.add(loan);
    } else {
      openLoans.remove(loan);
    }
  }

  /** Gets the session ready for a text. The transaction must not be in its failed state. */
  void enter(Helper helper, List<Assignment> assignments) throws SQLException {
    switchTo(listExpected(helper));
    if (helper == null) {
      return;
    }
    Set<String> names = new LinkedHashSet<>();
    for (Assignment assignment : assignments) {
      if (assignment.scope() == Scope.SESSION) {
        names.addAll(assignment.name().equals(ALL) ? blockNames : Set.of(assignment.name()));
      } else if (assignment.scope() == Scope.LOCAL && Helper.isInner(helper)) {
        names.add(assignment.name());
      } else {
        assigned.add(assignment.name());
      }
    }
    // An empty part is a computed or invalid name.
    names.removeIf(name -> name.equals(ALL) || ("." + name + ".").contains(".."));
    if (names.isEmpty()) {
      return;
    }
    track(server.read(listUntracked(names), true));
    // With an entry in own, no rollback can move a local value into base.
    assignments.stream().filter(a -> a.scope() == Scope.LOCAL && Helper.isInner(helper))
        .map(Assignment::name).filter(base::containsKey)
        .forEach(name -> findOwn(helper).put(name, current.get(name)));
  }

  private Set<String> listUntracked(Collection<String> names) {
    Set<String> untracked = new LinkedHashSet<>(IDENTITY);
    untracked.addAll(names);
    untracked.removeAll(base.keySet());
    return untracked;
  }

  private void track(Map<String, String> values) {
    List.of(base, current, latest).forEach(map -> map.putAll(values));
    values.forEach((name, value) -> {
      recordSetter(name);
      if (hasBlockSent && name.contains(".") && !value.isEmpty()) {
        blockNames.add(name); // The block may have set it through a function.
      }
    });
    isTracking = true;
  }

  private Map<String, String> findOwn(Helper helper) {
    return owns.computeIfAbsent(helper, unused -> new HashMap<>());
  }

  /** Returns the session's user and role. The result is empty until a helper has set anything. */
  Map<String, String> findIdentity() {
    Map<String, String> identity = new HashMap<>(current);
    identity.keySet().retainAll(IDENTITY);
    return identity;
  }

  /** Switches to the values of a helper, but with a result of {@link #findIdentity}. */
  void enterAs(Helper helper, Map<String, String> identity) throws SQLException {
    Map<String, String> wanted = listExpected(helper);
    IDENTITY.stream().filter(base::containsKey)
        .forEach(key -> wanted.put(key, identity.getOrDefault(key, base.get(key))));
    switchTo(wanted);
  }

  /** Gives deferred triggers the last value that was set for each name. */
  void useLatest() throws SQLException {
    switchTo(latest);
  }

  /** Records the values that a text has left. The text must have succeeded. */
  void leave(Helper helper, List<Assignment> assignments) throws SQLException {
    Map<String, Scope> scopes = new HashMap<>();
    for (Assignment assignment : assignments) {
      listNames(assignment).forEach(name -> scopes.put(name, assignment.scope()));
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
    values.forEach((name, value) -> recordValue(helper, scopes.get(name), name, value));
  }

  /** Follows {@link #leave}, with the watched values around a text that may hide assignments. */
  void recordHidden(Helper helper, List<Assignment> shown, Map<String, String> before,
      Map<String, String> after) {
    Map<String, String> changed = new TreeMap<>(after);
    changed.entrySet().removeAll(before.entrySet());
    shown.forEach(assignment -> listNames(assignment).forEach(changed::remove));
    if (helper == null) {
      blockNames.addAll(changed.keySet());
      assigned.addAll(changed.keySet());
      changed.keySet().retainAll(base.keySet());
    }
    if (changed.isEmpty()) {
      return;
    }
    Map<String, String> untracked = new HashMap<>(before);
    untracked.keySet().retainAll(listUntracked(changed.keySet()));
    track(untracked);
    changed.keySet().forEach(this::recordSetter);
    changed.forEach((name, value) -> {
      if (Helper.isInner(helper)) {
        findOwn(helper).put(name, current.get(name));
      }
      current.put(name, value);
      recordValue(helper, Helper.isInner(helper) ? Scope.LOCAL : Scope.SESSION, name, value);
    });
  }

  /** Gives a loan, or the outer block, the values that the pool has set on another connection. */
  void adopt(Helper loan, Map<String, String> sample) throws SQLException {
    Map<String, String> values = new HashMap<>(sample);
    // Where the pool has set nothing, a helper starts with the values of the outer block.
    values.entrySet().removeIf(entry -> assigned.contains(entry.getKey())
        && (loan == null || DEFAULTS.contains(entry.getValue())));
    values.keySet().removeIf(name -> !name.contains(".") && !name.equals(ROLE)
        && !name.equals("search_path") && !name.equals("timezone"));
    switchTo(listExpected(null));
    track(server.read(listUntracked(values.keySet()), true));
    values.keySet().retainAll(base.keySet());
    for (Map.Entry<String, String> entry : values.entrySet()) {
      // The name may belong to an extension that only this session has loaded.
      if (entry.getValue().isEmpty() && !base.get(entry.getKey()).isEmpty()) {
        entry.setValue(server.readDefault(entry.getKey()));
      }
    }
    if (loan == null) {
      values.forEach(this::replaceBase);
      blockNames.addAll(values.keySet());
    } else {
      adopted.put(loan, values);
    }
  }

  /** Ends a helper. The session changes before the next statement. */
  void end(Helper helper, Helper.End end) {
    changes.entrySet().removeIf(entry -> {
      boolean isOwn = entry.getKey().helper == helper;
      if (isOwn && end == Helper.End.ROLLBACK && !entry.getValue().isEmpty()) {
        latest.put(entry.getKey().name, entry.getValue().get(0).latest());
      }
      return isOwn;
    });
    if (end == Helper.End.HAND_OVER) {
      findOwn(helper).forEach((name, value) -> {
        if (Helper.isInner(helper) || !blockNames.contains(name)) {
          replaceBase(name, value);
          assigned.add(name);
        }
      });
    }
  }

  /** The open loans keep the value that they had. */
  private void replaceBase(String name, String value) {
    String old = base.put(name, value);
    if (!old.equals(value)) {
      openLoans.forEach(
          loan -> adopted.computeIfAbsent(loan, unused -> new HashMap<>()).putIfAbsent(name, old));
    }
  }

  /** Returns the tracked names that an assignment changes. RESET ALL keeps the identity. */
  private Collection<String> listNames(Assignment assignment) {
    if (!assignment.name().equals(ALL)) {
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

  private void recordValue(Helper helper, Scope scope, String name, String value) {
    String previous = listExpected(helper).get(name);
    Map<String, String> session = helper == null ? base : findOwn(helper.loan);
    Map<String, String> owner = helper != null && findOwn(helper).containsKey(name)
        ? findOwn(helper)
        : scope == Scope.SESSION || session.containsKey(name) || isAdopted(helper, name)
            ? session
            : base;
    List<Change> past = changes.computeIfAbsent(new Key(helper, name), key -> new ArrayList<>());
    if (scope != Scope.ROLLBACK) {
      past.add(new Change(previous, scope == Scope.SESSION, session.get(name), latest.get(name)));
      // A session-wide value stays in own too. A rollback may make it local again.
      List.of(owner, scope == Scope.SESSION ? session : owner, latest)
          .forEach(map -> map.put(name, value));
    } else if (!value.equals(previous)) {
      latest.put(name, value);
      undoChanges(past, session, name, value);
      if (!value.equals(listExpected(helper).get(name))) {
        owner.put(name, value);
      }
    }
  }

  private boolean isAdopted(Helper helper, String name) {
    return helper != null && adopted.getOrDefault(helper.loan, Map.of()).containsKey(name);
  }

  /** Undoes the assignments since the sender last had the value that a rollback has restored. */
  private void undoChanges(
      List<Change> past, Map<String, String> session, String name, String value) {
    int start = past.stream().map(Change::previous).toList().lastIndexOf(value);
    while (start >= 0 && past.size() > start) {
      Change change = past.remove(past.size() - 1);
      latest.put(name, change.latest());
      if (change.isSessionWide()) {
        session.compute(name, (key, undone) -> change.session());
      }
    }
  }

  private Map<String, String> listExpected(Helper helper) {
    Map<String, String> expected = new TreeMap<>(base);
    if (helper != null) {
      expected.putAll(adopted.getOrDefault(helper.loan, Map.of()));
      expected.putAll(owns.getOrDefault(helper.loan, Map.of()));
      expected.putAll(owns.getOrDefault(helper, Map.of()));
    }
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
