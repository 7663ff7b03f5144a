package io.github.gaveltx;

import io.github.gaveltx.Effects.Effect;
import io.github.gaveltx.Effects.Kind;
import java.sql.SQLException;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/**
 * Ends temporary tables, cursors and the modes of constraints with their inner transaction. The
 * caller holds the branch's connection.
 */
final class TransactionObjects {
  private static final Pattern CLEAR = Effects.compile(BranchSql.CLEAR_PATTERN);
  /** The key of the constraints' modes among the names of tables. */
  private static final String MODES = "";

  /** The inner transaction is null for the outer block. */
  private record Owner(Helper inner, String text) {}

  private final Branch branch;
  private final Session session;
  private final LocalSettings settings;
  /** The user and role that have first used each table. Another role may not drop or empty it. */
  private final Map<String, Map<String, String>> creators = new HashMap<>();
  /** The ON COMMIT clause of each table that the branch has created. */
  private final Map<String, Kind> clauses = new HashMap<>();
  private final Map<String, Owner> owners = new HashMap<>();
  private final Map<Helper, Set<Effect>> cleanups = new HashMap<>();
  /** Tables with an unknown clause in which an inner transaction has left rows. */
  private final Set<String> leftovers = new HashSet<>();
  private volatile boolean isInUse;

  TransactionObjects(Branch branch, Session session, LocalSettings settings) {
    this.settings = settings;
    this.branch = branch;
    this.session = session;
  }

  /** Reports whether any statement has had such an object. Any thread may call it. */
  boolean isInUse() {
    return isInUse;
  }

  static boolean hasObjects(Effects effects) {
    return effects.all.stream().anyMatch(effect -> switch (effect.kind()) {
      case DROPS, EMPTIES, KEEPS, FILLS, CURSOR, CONSTRAINTS -> true;
      default -> false;
    });
  }

  private static Helper findInner(Helper helper) {
    return Helper.isInner(helper) ? helper : null;
  }

  /** Refuses a text that would use the objects of another transaction. */
  void enter(Helper helper, String text, Effects effects) throws SQLException {
    for (Map.Entry<String, Owner> entry : owners.entrySet()) {
      String name = entry.getKey();
      Owner owner = entry.getValue();
      if (owner.inner != findInner(helper) && isConflict(name, owner, text, effects)) {
        throw branch.refuse(Helper.quote(text) + " needs "
            + (name.equals(MODES) ? "the modes of the constraints" : "the temporary table " + name)
            + ", which another open transaction uses since " + Helper.quote(owner.text)
            + ": helpers share one session, so end that transaction first, or use another name");
      }
    }
    for (String table : List.copyOf(leftovers)) {
      if (effects.all.contains(new Effect(Kind.EMPTIES, table))) {
        runCleanup(List.of(new Effect(Kind.EMPTIES, table)));
        leftovers.remove(table);
      } else if (effects.words.contains(table) || effects.all.contains(fills(table))) {
        if (!CLEAR.matcher(effects.code).lookingAt()) {
          throw branch.refuse("an earlier helper has left rows in the temporary table " + table
              + ", whose ON COMMIT clause gavel has not seen: start each helper with the table's "
              + "CREATE TEMP TABLE IF NOT EXISTS, or with TRUNCATE");
        }
        leftovers.remove(table);
      }
    }
  }

  private static Effect fills(String table) {
    return new Effect(Kind.FILLS, table);
  }

  private boolean isConflict(String name, Owner owner, String text, Effects effects) {
    if (name.equals(MODES)) {
      return effects.has(Kind.CONSTRAINTS) && !text.equals(owner.text);
    }
    boolean creates = effects.all.contains(new Effect(Kind.DROPS, name))
        || effects.all.contains(new Effect(Kind.EMPTIES, name));
    // Helpers may use a table that lasts as long as the outer block.
    boolean isShared = owner.inner == null && clauses.get(name) == Kind.DROPS;
    return creates
        || !isShared && (effects.words.contains(name) || effects.all.contains(fills(name)));
  }

  /** Records the objects of a text that has succeeded. */
  void leave(Helper helper, String text, Effects effects) {
    Owner owner = new Owner(findInner(helper), text);
    Set<String> filled = new HashSet<>(effects.written);
    for (Effect effect : effects.all) {
      switch (effect.kind()) {
        case DROPS, EMPTIES, KEEPS -> {
          isInUse = true;
          clauses.put(effect.name(), effect.kind());
          creators.putIfAbsent(effect.name(), settings.findIdentity());
          if (effect.kind() == Kind.DROPS || effect.kind() == Kind.EMPTIES && owner.inner != null) {
            claim(owner, effect);
          }
        }
        case CONSTRAINTS -> claim(owner, effect);
        case CURSOR -> addCleanup(owner.inner, effect);
        case FILLS -> filled.add(effect.name());
        default -> { }
      }
    }
    for (String table : filled) {
      if (clauses.get(table) == Kind.EMPTIES) {
        claim(owner, new Effect(Kind.EMPTIES, table));
      } else if (!clauses.containsKey(table) && effects.all.contains(fills(table))) {
        creators.putIfAbsent(table, settings.findIdentity());
        addCleanup(owner.inner, fills(table));
      }
    }
  }

  private void claim(Owner owner, Effect effect) {
    isInUse = true;
    if (owners.computeIfAbsent(effect.name(), unused -> owner).inner == owner.inner) {
      addCleanup(owner.inner, effect);
    }
  }

  private void addCleanup(Helper inner, Effect effect) {
    if (inner != null) {
      isInUse = true;
      cleanups.computeIfAbsent(inner, unused -> new HashSet<>()).add(effect);
    }
  }

  boolean needsCleanup(Helper inner) {
    return cleanups.containsKey(inner);
  }

  /** Does what the COMMIT of an inner transaction would do. */
  void cleanUp(Helper inner) throws SQLException {
    Map<Boolean, List<Effect>> byKind = cleanups.get(inner).stream().collect(
        Collectors.partitioningBy(e -> e.kind() == Kind.CURSOR || e.kind() == Kind.CONSTRAINTS));
    if (!byKind.get(true).isEmpty()) {
      settings.enter(inner, List.of());
      runCleanup(byKind.get(true));
    }
    Map<Map<String, String>, List<Effect>> byCreator = byKind.get(false).stream()
        .collect(Collectors.groupingBy(table -> creators.getOrDefault(table.name(), Map.of())));
    for (Map.Entry<Map<String, String>, List<Effect>> tables : byCreator.entrySet()) {
      settings.enterAs(inner, tables.getKey());
      runCleanup(tables.getValue());
    }
    byKind.get(false).stream().filter(table -> table.kind() == Kind.DROPS)
        .forEach(table -> creators.remove(table.name()));
  }

  private void runCleanup(List<Effect> effects) throws SQLException {
    String pairs = effects.stream()
        .map(effect -> "[\"" + effect.kind().name().toLowerCase(Locale.ROOT) + "\",\""
            + effect.name().replace("\\", "\\\\").replace("\"", "\\\"") + "\"]")
        .collect(Collectors.joining(",", "[", "]"));
    for (List<String> row : session.queryRows(Sql.inlineArgs(BranchSql.LIST_CLEANUP, pairs))) {
      leftovers.addAll(session.query(row.get(0)));
    }
  }

  /** Frees the objects of an inner transaction, or passes them to the outer block. */
  void forget(Helper inner, boolean isHandedOver) {
    cleanups.remove(inner);
    if (isHandedOver) {
      owners.replaceAll((name, old) -> old.inner == inner ? new Owner(null, old.text) : old);
    }
    owners.values().removeIf(owner -> owner.inner == inner);
  }
}
