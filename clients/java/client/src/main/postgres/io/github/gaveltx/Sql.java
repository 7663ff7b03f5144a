package io.github.gaveltx;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** Combines the texts of {@link BranchSql} into messages, and converts arguments and results. */
final class Sql {
  /** Its parameters occur once each, in order. */
  static final String PUBLISH = BranchSql.PUBLISH.replaceAll("\\$\\d", "?");
  private static final String TAG = BranchSql.TAG.replaceAll("\\$\\d", "?::integer");

  /** CLOSE fails in a failed or replaced transaction, so the server skips the COMMIT. */
  static final String COMMIT = BranchSql.CLOSE_GUARD + ";COMMIT";
  /** Deferred triggers run first, because the statement timeout does not apply during COMMIT. */
  static final String TIMED_COMMIT = BranchSql.RUN_TRIGGERS + ";" + COMMIT;
  /** Fails in a replaced transaction. It does not run the guard's query. */
  static final String CHECK_GUARD = "MOVE 0 IN gavel_guard";
  static final String FIND_GUARD =
      "SELECT 1 FROM pg_catalog.pg_cursors WHERE name = 'gavel_guard'";

  private Sql() {}

  /** Returns a whole transaction, but for its BEGIN. It waits for the branches of older holders. */
  static List<String> raiseFences(List<Lock> locks, Duration left) {
    List<String> statements = new ArrayList<>(List.of(BranchSql.RAISE_MODES,
        inlineArgs(BranchSql.RAISE_SETTINGS, Long.toString(left.toMillis()), locks.get(0).log)));
    locks.forEach(lock -> statements.add(withLock(BranchSql.RAISE_FENCE, lock)));
    statements.add(BranchSql.HOUSEKEEPING);
    statements.add("COMMIT");
    return statements;
  }

  /** Returns the opening, whose only row starts with the isolation level. The id may be "". */
  static Bound open(String id, String marker, Duration left) {
    if (id.isEmpty()) {
      return new Bound(BranchSql.OPEN_UNTAGGED_JDBC.text(),
          orderArgs(BranchSql.OPEN_UNTAGGED_JDBC, marker, limit(left)));
    }
    String[] keys = tagKeys(id);
    return new Bound(BranchSql.OPEN_JDBC.text(),
        orderArgs(BranchSql.OPEN_JDBC, marker, limit(left), keys[0], keys[1]));
  }

  /** Returns the statements that set the modes, and import an ExportedSnapshot. */
  static List<String> importSnapshot(List<String> modes, Json snapshot) {
    List<String> statements = new ArrayList<>(modes);
    statements.add(inlineArgs(BranchSql.IMPORT_SNAPSHOT, snapshot.text("name")));
    statements.add(inlineArgs(BranchSql.CHECK_SNAPSHOT, snapshot.text("text")));
    return statements;
  }

  /** Refuses a SERIALIZABLE branch that got its number before its snapshot. */
  static String refuseEarlyNumber(boolean mayHaveQueried) {
    return "DO " + quoteLiteral(
        mayHaveQueried ? BranchSql.AFTER_QUERIES_BLOCK : BranchSql.AFTER_LEADS_BLOCK);
  }

  /** Returns a query for the functions that may write, among names in lower case. */
  static String findVolatile(Set<String> names) {
    return "SELECT pg_catalog.lower(proname) FROM pg_catalog.pg_proc WHERE provolatile = 'v' AND "
        + "pg_catalog.lower(proname) IN ("
        + String.join(", ", names.stream().map(Sql::quoteLiteral).toList()) + ")";
  }

  static String withLock(String text, Lock lock) {
    return inlineArgs(text, lock.name(), Long.toString(lock.token()));
  }

  /** Returns the server's limit on a wait, for a process that is paused. */
  static String limit(Duration left) {
    return Math.min(Math.max(left.toMillis(), 1) + 1000, Integer.MAX_VALUE) + "ms";
  }

  /** The advisory lock shows the coordinator whose session holds a row. */
  static String tag(String id) {
    return inlineArgs(BranchSql.TAG, tagKeys(id));
  }

  static Bound bindTag(String id) {
    return new Bound(TAG, List.of(tagKeys(id)));
  }

  static String[] tagKeys(String id) {
    String digits = id.replace("-", "");
    int log = Integer.parseUnsignedInt(digits.substring(7, 12) + digits.substring(13, 16), 16);
    int sequence = Integer.parseUnsignedInt(digits.substring(24), 16);
    return new String[] {Integer.toString(log & Integer.MAX_VALUE), Integer.toString(sequence)};
  }

  static Bound sealReader(String marker, boolean callsOut) {
    return bind(callsOut ? BranchSql.SEAL_READ_ONLY_JDBC : BranchSql.SEAL_READER_JDBC, marker);
  }

  static Bound bind(BranchSql.Jdbc statement, String... arguments) {
    return new Bound(statement.text(), orderArgs(statement, arguments));
  }

  /** Returns the statements that prepare a branch after its deferred triggers have run. */
  static List<String> prepare(Slot slot, String marker) {
    return prepare(slot, marker, "", BranchSql.CHECK, BranchSql.POSITION);
  }

  /**
   * Also takes the texts that run CHECK and POSITION.
   *
   * @param verified is the process id of a backend in the registered database, or ""
   */
  static List<String> prepare(
      Slot slot, String marker, String verified, String check, String position) {
    List<String> texts = new ArrayList<>();
    if (!slot.owner().isEmpty()) {
      texts.add(inlineArgs(BranchSql.SET_OWNER, slot.owner()));
    }
    texts.add(inlineArgs(check, marker, registered(slot), slot.finisher(), verified));
    texts.add(
        BranchSql.CLOSE_GUARD + ";" + inlineArgs(BranchSql.PREPARE, slot.name()) + ";" + position);
    return texts;
  }

  static String registered(Slot slot) {
    return formatIdentity(slot.identity());
  }

  /** The system identifier is unsigned in the API, and signed in PostgreSQL. */
  static String formatIdentity(Json identity) {
    return identity.has("system")
        ? Long.parseUnsignedLong(identity.text("system")) + "/" + identity.text("database")
        : "";
  }

  static Map<String, ?> evidence(List<String> check, String position) {
    return evidence(check.get(0), check.get(1), Long.parseLong(check.get(2), 16), position);
  }

  static Map<String, ?> evidence(String xid, String database, long timeline, String position) {
    String[] identity = database.split("/");
    String[] halves = position.split("/");
    String system = Long.toUnsignedString(Long.parseLong(identity[0]));
    String lsn =
        Long.toUnsignedString(Long.parseLong(halves[0], 16) << 32 | Long.parseLong(halves[1], 16));
    return Map.of("xid", xid,
        "identity", Map.of("system", system, "database", identity[1]),
        "position", Map.of("timeline", timeline, "lsn", lsn));
  }

  private static List<String> orderArgs(BranchSql.Jdbc statement, String... arguments) {
    List<String> values = new ArrayList<>();
    for (int number : statement.arguments()) {
      values.add(arguments[number - 1]);
    }
    return values;
  }

  static String inlineArgs(String text, String... arguments) {
    List<String> literals = new ArrayList<>();
    for (String argument : arguments) {
      literals.add(quoteLiteral(argument));
    }
    return fill(text, literals);
  }

  /** Replaces $1 to $9 in one pass, so a literal may contain a dollar sign. */
  static String fill(String text, List<String> literals) {
    StringBuilder sql = new StringBuilder(2 * text.length());
    int from = 0;
    for (int at; (at = text.indexOf('$', from)) >= 0; from = at + 2) {
      sql.append(text, from, at).append(literals.get(text.charAt(at + 1) - '1'));
    }
    return sql.append(text, from, text.length()).toString();
  }

  /** The form with E does not depend on standard_conforming_strings. */
  static String quoteLiteral(String text) {
    return "E'" + text.replace("\\", "\\\\").replace("'", "''") + "'";
  }
}
