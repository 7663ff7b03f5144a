package io.github.gaveltx;

import io.github.gaveltx.Effects.Effect;
import io.github.gaveltx.Effects.Kind;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeSet;
import java.util.WeakHashMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** The effects of a database's functions and triggers, and the settings that its code reads. */
final class Catalog {
  private static final Map<Object, Catalog> OF_POOL =
      Collections.synchronizedMap(new WeakHashMap<>());
  private static final long MAX_AGE_NANOS = Duration.ofSeconds(1).toNanos();
  /** These limit the cache of scanned texts, and each set of names that comes from the program. */
  private static final int MAX_TEXTS = 512;
  private static final int MAX_TEXT_LENGTH = 4096;
  private static final int MAX_NAMES = 1024;
  private static final String NO_PRIVILEGE = "42501";

  private static final Pattern DO = Effects.compile(BranchSql.DO_PATTERN);
  private static final Pattern SETTING_NAME = Effects.compile(BranchSql.SETTING_NAME_PATTERN);
  private static final Pattern QUOTED_NAME = Effects.compile(BranchSql.QUOTED_NAME_PATTERN);
  private static final Pattern NAME = Pattern.compile("[a-z_]\\w*(?:\\.[a-z_]\\w*)*\\.?");

  /** One result of READ_CATALOG, with the texts that were scanned against it. */
  private record Version(String number, Map<String, Set<Effect>> effects, Set<String> names,
      Map<String, Effects> texts) {}

  private volatile Version version = new Version("", Map.of(), Set.of(), new ConcurrentHashMap<>());
  private volatile long readAtNanos = System.nanoTime() - MAX_AGE_NANOS;
  private final Set<String> namesInTexts = ConcurrentHashMap.newKeySet();

  static Catalog of(Object pool) {
    return OF_POOL.computeIfAbsent(pool, unused -> new Catalog());
  }

  boolean isStale() {
    return System.nanoTime() - readAtNanos >= MAX_AGE_NANOS;
  }

  /** Reads the catalog within the session's transaction, whose snapshot that takes. */
  void refresh(Session session) throws SQLException {
    Version last = version;
    long startNanos = System.nanoTime();
    if (!last.number.isEmpty()) {
      readAtNanos = startNanos; // Other transactions use the last version meanwhile.
    }
    try {
      Version next = parse(session.queryAndUndo(List.of(BranchSql.PREPARE_CATALOG_READ,
          BranchSql.LIFT_TIMEOUT, Sql.inlineArgs(BranchSql.READ_CATALOG, last.number))));
      if (!next.number.equals(last.number)) {
        version = next;
      }
    } catch (SQLException e) {
      if (!NO_PRIVILEGE.equals(e.getSQLState())) {
        throw e;
      }
      // Only the current role may lack the permission, so the earlier result stays.
      Map<String, Set<Effect>> effects = new HashMap<>(last.effects);
      Set<Effect> ofEveryText = new HashSet<>(effects.getOrDefault("*", Set.of()));
      ofEveryText.add(new Effect(Kind.SETS, ""));
      effects.put("*", ofEveryText);
      version = new Version("unreadable", effects, last.names, new ConcurrentHashMap<>());
    }
    readAtNanos = startNanos;
  }

  private static Version parse(List<List<String>> rows) {
    String number = "";
    Map<String, Set<Effect>> effects = new HashMap<>();
    Set<String> names = new HashSet<>();
    for (List<String> row : rows) {
      switch (row.get(1)) {
        case "version" -> number = row.get(2);
        case "name" -> names.add(row.get(2));
        default -> effects.computeIfAbsent(row.get(0), unused -> new HashSet<>())
            .add(new Effect(Kind.valueOf(row.get(1).toUpperCase(Locale.ROOT)), row.get(2)));
      }
    }
    return new Version(number, effects, names, new ConcurrentHashMap<>());
  }

  /** Returns the effects of a text, with those of its functions and triggers. */
  Effects findEffects(String text) {
    Version known = version;
    Effects effects = known.texts.get(text);
    if (effects != null) {
      return effects;
    }
    Effects found = scan(text);
    Stream.of(found.calls, found.written, Set.of("*")).flatMap(Set::stream)
        .forEach(key -> found.all.addAll(known.effects.getOrDefault(key, Set.of())));
    SETTING_NAME.matcher(text).results().map(Catalog::toName)
        .forEach(name -> addName(namesInTexts, name));
    if (known.texts.size() >= MAX_TEXTS) {
      known.texts.clear();
    }
    if (text.length() <= MAX_TEXT_LENGTH) {
      known.texts.put(text, found);
    }
    return found;
  }

  /** Returns the effects that the text itself shows. */
  static Effects scan(String text) {
    String code = SqlSplitter.extractCode(text, false);
    boolean isDo = DO.matcher(code).find();
    Effects effects = new Effects(isDo ? SqlSplitter.extractCode(text, true) : code, false);
    effects.addIf(isDo, Kind.SETS);
    return effects;
  }

  /** Returns the settings that matter if a call changes settings that its text does not show. */
  Set<String> listWatched(Sender.Texts call) {
    Set<String> known = new HashSet<>(version.names);
    known.addAll(namesInTexts);
    List<String> prefixes = known.stream().filter(name -> name.endsWith(".")).toList();
    Set<String> names = new TreeSet<>();
    Stream<String> parameters = call.rows().stream().flatMap(row -> row.values().stream())
        .filter(Objects::nonNull).map(Object::toString);
    Stream.concat(call.texts().stream(), parameters)
        .flatMap(text -> QUOTED_NAME.matcher(text).results()).map(Catalog::toName).forEach(word -> {
          if (word.contains(".")) {
            addName(names, word);
          }
          prefixes.forEach(prefix -> addName(names, prefix + word));
        });
    names.addAll(known);
    names.addAll(List.of(Assignment.USER, Assignment.ROLE, "search_path"));
    names.removeIf(name -> name.endsWith(".") || Assignment.isIgnored(name));
    return names;
  }

  private static String toName(MatchResult match) {
    return Assignment.foldCase(match.group(match.group(1) == null ? 2 : 1));
  }

  private static void addName(Set<String> names, String name) {
    if (names.size() < MAX_NAMES && NAME.matcher(name).matches()) {
      names.add(name);
    }
  }
}
