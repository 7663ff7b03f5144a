package io.github.gaveltx;

import io.github.gaveltx.Effects.Effect;
import io.github.gaveltx.Effects.Kind;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.regex.Pattern;

/**
 * The locks of one helper. A statement that never waits, such as one with SKIP LOCKED, shows
 * whether another connection has a lock. On a shared session it would get the lock instead.
 */
final class HeldLocks {
  private static final Pattern TABLE =
      Effects.compile("\\b(?:FROM|JOIN|TABLE)\\s+(?:ONLY\\s+)?(?:[\\w\"`]+\\.)?[\"`]?(\\w+)");
  private static final Pattern VALUE = Pattern.compile("'([^']*)'|(?<![\\w$])\\d+");
  private static final Set<String> RELEASES = Set.of("pg_advisory_unlock",
      "pg_advisory_unlock_shared", "pg_advisory_unlock_all", "release_lock", "release_all_locks");

  /** An empty name stands for the tables of a function. */
  private final Set<String> tables = new HashSet<>();
  private final List<Set<String>> keys = new ArrayList<>();

  /** Records the row locks of an inner transaction's statement. */
  void addTables(Effects effects) {
    effects.all.stream().filter(effect -> effect.kind() == Kind.CHANGES).map(Effect::name)
        .forEach(tables::add);
    if (effects.showsLocks) {
      TABLE.matcher(effects.code).results()
          .forEach(table -> tables.add(Effects.toKey(table.group(1))));
    } else if (effects.has(Kind.LOCKS)) {
      tables.add("");
    }
  }

  void addKey(Sender.Texts call, Effects effects) {
    keys.add(findKey(call, effects));
  }

  /** Forgets the advisory locks that a statement releases. */
  void removeKeys(Sender.Texts call, Effects effects) {
    if (!Collections.disjoint(effects.calls, RELEASES)) {
      Set<String> key = findKey(call, effects);
      if (key.isEmpty()) {
        keys.clear();
      } else {
        keys.remove(key);
      }
    }
  }

  /** Reports whether a statement may try one of the locks without waiting. */
  boolean isTriedBy(Sender.Texts call, Effects effects) {
    Set<String> words = effects.words;
    boolean neverWaits = effects.has(Kind.LOCKS)
        && (words.contains("nowait") || words.contains("skip") && words.contains("locked"));
    if (neverWaits && (tables.contains("") || !Collections.disjoint(tables, words))) {
      return true;
    }
    if (keys.isEmpty() || effects.calls.stream()
        .noneMatch(name -> name.startsWith("pg_try_advisory") || name.equals("get_lock"))) {
      return false;
    }
    Set<String> key = findKey(call, effects);
    return keys.stream().anyMatch(held -> held.containsAll(key) || key.containsAll(held));
  }

  /** Returns the values from which a statement may build an advisory lock's key. */
  private static Set<String> findKey(Sender.Texts call, Effects effects) {
    Set<String> values = new HashSet<>();
    VALUE.matcher(call.join()).results()
        .forEach(value -> values.add(Objects.requireNonNullElse(value.group(1), value.group())));
    call.rows().stream().flatMap(row -> row.values().stream()).filter(Objects::nonNull)
        .forEach(value -> values.add(value.toString()));
    if (effects.calls.contains("get_lock")) {
      values.removeIf(value -> value.matches("-?\\d+")); // The number is a timeout.
    }
    return values;
  }
}
