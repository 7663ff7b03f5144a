package io.github.gaveltx;

import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Reads and writes the settings of a branch's session. */
final class SettingStatements {
  private static final Pattern TIMEOUT = Assignment.compile(BranchSql.TIMEOUT_SETTING_PATTERN);
  private static final Pattern LIST = Assignment.compile(BranchSql.LIST_SETTING_PATTERN);
  private static final Pattern LIST_ITEM = Pattern.compile(BranchSql.LIST_ITEM_PATTERN);
  private static final Pattern DURATION = Pattern.compile("(\\d+)(\\w+)");
  private static final Map<String, Long> MILLIS =
      Map.of("ms", 1L, "s", 1000L, "min", 60_000L, "h", 3_600_000L, "d", 86_400_000L);

  /** A query of the program has taken the snapshot, or is about to. It may load extensions. */
  boolean hasQueried;

  private final Session session;
  private final Deadline deadline;
  /** Gets the statements that have changed the session. */
  private final Consumer<List<String>> onWrite;

  SettingStatements(Session session, Deadline deadline, Consumer<List<String>> onWrite) {
    this.session = session;
    this.deadline = deadline;
    this.onWrite = onWrite;
  }

  /**
   * Takes no snapshot. It omits a name that cannot be read, so the program's own statement reports
   * that error.
   *
   * @param mayBeUndefined is true if the session may not know a custom setting yet
   */
  Map<String, String> read(Collection<String> names, boolean mayBeUndefined) throws SQLException {
    Map<String, String> values = new HashMap<>();
    if (names.isEmpty()) {
      return values;
    }
    List<String> texts = new ArrayList<>(List.of(BranchSql.BEGIN_READ));
    for (String name : names) {
      if (mayBeUndefined && name.contains(".")) {
        texts.addAll(List.of(format(BranchSql.DEFINE_SETTING, name, ""), BranchSql.UNDO_READ));
      }
    }
    names.forEach(name -> texts.add(format(BranchSql.SHOW_SETTING, name, "")));
    texts.add(BranchSql.END_READ);
    try {
      List<List<String>> rows = session.queryDurably(texts);
      names.forEach(name -> values.put(name, rows.get(values.size()).get(0)));
    } catch (SQLException e) {
      if (!Session.isUnreadable(e)) {
        throw e;
      }
      if (session.hasFailed()) { // With autosave, the driver has undone the statements.
        session.queryDurably(List.of(BranchSql.UNDO_READ, BranchSql.END_READ));
      }
      for (String name : names.size() > 1 ? names : List.<String>of()) {
        values.putAll(read(List.of(name), mayBeUndefined));
      }
    }
    return values;
  }

  /** Returns the value that RESET would give a setting. Takes no snapshot. */
  String readDefault(String name) throws SQLException {
    return session.queryAndUndo(List.of(format(BranchSql.DEFINE_SETTING, name, ""),
        format(BranchSql.SHOW_SETTING, name, ""))).get(0).get(0);
  }

  /** Reads by a query, which defines no name. It omits a name that the role may not read. */
  static Map<String, String> readWatched(Session session, Collection<String> names)
      throws SQLException {
    Map<String, String> values = new HashMap<>();
    if (names.isEmpty()) {
      return values;
    }
    try {
      String query = Sql.inlineArgs(BranchSql.READ_SETTINGS, String.join(" ", names));
      session.queryAndUndo(List.of(query)).forEach(row -> values.put(row.get(0), row.get(1)));
    } catch (SQLException e) {
      if (!Session.isUnreadable(e)) {
        throw e;
      }
      for (String name : names.size() > 1 ? names : List.<String>of()) {
        values.putAll(readWatched(session, List.of(name)));
      }
    }
    return values;
  }

  /** Sets values that {@link #read} has returned, in one message. */
  void write(List<Map.Entry<String, String>> values) throws SQLException {
    List<String> texts = new ArrayList<>();
    for (Map.Entry<String, String> entry : values) {
      String name = entry.getKey();
      // An extension may have defined the name since it was read, and would reject an empty value.
      texts.add(hasQueried && entry.getValue().isEmpty() && name.contains(".")
          ? Sql.inlineArgs(BranchSql.RESET_SETTING, name)
          : format(BranchSql.WRITE_SETTING, name, formatValue(name, entry.getValue())));
    }
    session.queryDurably(texts);
    onWrite.accept(texts);
  }

  private String formatValue(String name, String value) {
    // A deferred timeout may have started after the value was read.
    if (TIMEOUT.matcher(name).lookingAt() && deadline.isStarted()) {
      String limit = Sql.limit(deadline.left());
      return Sql.quoteLiteral(toMillis(value) < toMillis(limit) ? value : limit);
    }
    String items = !LIST.matcher(name).lookingAt() ? "" : LIST_ITEM.matcher(value).results()
        .map(item -> item.group(1) == null
            ? Assignment.foldCase(item.group())
            : item.group(1).replace("\"\"", "\""))
        .map(Sql::quoteLiteral).collect(Collectors.joining(", "));
    return items.isEmpty() ? Sql.quoteLiteral(value) : items;
  }

  /** SHOW gives each timeout a unit, except for 0, which means no limit. */
  private static long toMillis(String timeout) {
    Matcher match = DURATION.matcher(timeout);
    return match.matches() && MILLIS.containsKey(match.group(2))
        ? Long.parseLong(match.group(1)) * MILLIS.get(match.group(2))
        : Long.MAX_VALUE;
  }

  private static String format(String template, String name, String literals) {
    String quoted = Stream.of(name.split("\\."))
        .map(part -> '"' + part.replace("\"", "\"\"") + '"').collect(Collectors.joining("."));
    return Sql.fill(template, List.of(quoted, literals));
  }
}
