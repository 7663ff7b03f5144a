package io.github.gaveltx;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** What a text does to a session that helpers share. clients/DESIGN.md lists the kinds. */
final class Effects {
  enum Kind {
    LOCKS, ADVISES, CHANGES, DROPS, EMPTIES, KEEPS, FILLS, CURSOR, CONSTRAINTS, SETS, CONFIGURES,
    RECALLS
  }

  /** The name is that of a table or cursor, "session" for an advisory lock, or "". */
  record Effect(Kind kind, String name) {}

  private static final Pattern LOCK = compile(BranchSql.LOCK_PATTERN);
  private static final Pattern PROCEDURE = compile(BranchSql.PROCEDURE_PATTERN);
  private static final Pattern ADVISORY = compile(BranchSql.ADVISORY_PATTERN);
  private static final Pattern WRITE = compile(BranchSql.WRITE_PATTERN);
  private static final Pattern UPSERT = compile(BranchSql.UPSERT_PATTERN);
  private static final Pattern TEMPORARY = compile(BranchSql.TEMPORARY_PATTERN);
  private static final Pattern CURSOR = compile(BranchSql.CURSOR_PATTERN);
  private static final Pattern CONSTRAINTS = compile(BranchSql.CONSTRAINTS_PATTERN);
  private static final Pattern CONFIGURE = compile(BranchSql.CONFIGURE_PATTERN);
  private static final Pattern RECALL = compile(BranchSql.RECALL_PATTERN);
  private static final Pattern WORD = compile(BranchSql.WORD_PATTERN);
  private static final Pattern SETTER = compile("(?:^|;)\\s*((?:SET|USE)\\b[^;]*)");
  private static final Pattern VARIABLE = compile("^(?:SET\\s+)?(USE|NAMES|ROLE|CHARSET|CHARACTER)"
      + "\\b|(?:^SET|,)\\s*(?:SESSION\\s+|LOCAL\\s+|@@(?:SESSION\\.|LOCAL\\.)?)?"
      + "(@?[\\w$]+)\\s*:?=");
  private static final Pattern USER_VARIABLE = compile("(?<!@)@[\\w$]+");
  /** Finds the user variables that a query assigns, and those that a procedure may assign. */
  private static final Pattern TARGETS = compile("@[\\w$]+\\s*:=(\\s*(?:-?\\d|''|NULL\\b|\\?))?"
      + "|\\bINTO\\s+@[\\w$@,\\s]+|(?:^|;)\\s*CALL\\b[^;]*");
  /** Finds a statement that is neither a query nor limited to its transaction. */
  private static final Pattern LASTING = compile("(?:^|;)[\\s(]*+(?!$|;|(?:SELECT|WITH|VALUES|SHOW"
      + "|SET\\s+(?:LOCAL|CONSTRAINTS|TRANSACTION)|SAVEPOINT|RELEASE|ROLLBACK|LOCK|DECLARE|FETCH"
      + "|CLOSE)\\b)|\\bINTO\\b|:=");
  /** These keywords and functions precede a parenthesis, and write nothing. */
  private static final Set<String> READING_CALLS = Set.of(("select from join on using where and or "
      + "not in exists any all as by values over filter having when then else distinct lateral "
      + "union limit offset array row cast count sum min max avg coalesce nullif greatest least "
      + "lower upper length concat concat_ws substring trim abs round extract now date_trunc "
      + "string_agg array_agg row_number varchar numeric current_setting set_config "
      + "pg_advisory_xact_lock pg_try_advisory_xact_lock").split(" "));

  /** The text without comments and with empty literals. */
  final String code;
  final Set<Effect> all = new HashSet<>();
  /** The names in the code, the functions among them, and the tables that the code writes. */
  final Set<String> words = new HashSet<>();
  final Set<String> calls = new HashSet<>();
  final Set<String> written = new HashSet<>();
  /** What the code assigns at MySQL, such as "time_zone", "@tenant" or "use". */
  final Set<String> variables = new HashSet<>();
  /** The user variables of MySQL whose earlier values the code reads. */
  final List<String> readVariables = new ArrayList<>();
  /** The code itself has a locking clause. The locks of a function have no known table. */
  final boolean showsLocks;
  /** The code is not only a query, so a rollback would have to undo it. */
  final boolean isLasting;
  /** It is false only if a rollback would have no data to restore. */
  final boolean mayWrite;

  Effects(String code, boolean isMysql) {
    this.code = code;
    WORD.matcher(code).results().forEach(word -> {
      words.add(toKey(word.group(1)));
      if (word.group(2) != null) {
        calls.add(toKey(word.group(1)));
      }
    });
    showsLocks = LOCK.matcher(code).find();
    addIf(showsLocks || isMysql && PROCEDURE.matcher(code).find(), Kind.LOCKS);
    addIf(CONSTRAINTS.matcher(code).find(), Kind.CONSTRAINTS);
    addIf(RECALL.matcher(code).find(), Kind.RECALLS);
    addIf(isMysql && CONFIGURE.matcher(code).results()
        .anyMatch(match -> !"autocommit".equalsIgnoreCase(match.group(1))), Kind.CONFIGURES);
    ADVISORY.matcher(code).results()
        .forEach(match -> add(Kind.ADVISES, match.group(1) == null ? "session" : ""));
    CURSOR.matcher(code).results().forEach(match -> add(Kind.CURSOR, toKey(match.group(1))));
    TEMPORARY.matcher(code).results().forEach(match -> add(match.group(2) == null ? Kind.KEEPS
        : match.group(2).equalsIgnoreCase("DROP") ? Kind.DROPS : Kind.EMPTIES,
        toKey(match.group(1))));
    addWrites();
    isLasting = !written.isEmpty() || LASTING.matcher(code).find();
    mayWrite = isLasting || !READING_CALLS.containsAll(calls);
    if (isMysql) {
      addVariables();
    }
  }

  private void addVariables() {
    readVariables.addAll(listUserVariables(code));
    for (Matcher statement = SETTER.matcher(code); statement.find(); ) {
      VARIABLE.matcher(statement.group(1)).results()
          .forEach(match -> addVariable(toKey(match.group(match.group(1) == null ? 2 : 1))));
    }
    variables.remove("autocommit");
    for (Matcher target = TARGETS.matcher(SETTER.matcher(code).replaceAll("")); target.find(); ) {
      List<String> names = listUserVariables(target.group());
      names.forEach(this::addVariable);
      if (target.group(1) != null) {
        readVariables.removeAll(names); // The query initializes its own counter.
      }
    }
  }

  private void addVariable(String name) {
    variables.add(name);
    readVariables.remove(name);
  }

  private static List<String> listUserVariables(String code) {
    return USER_VARIABLE.matcher(code).results().map(name -> toKey(name.group())).toList();
  }

  /** Reports whether the variables get results of a query or procedure, and configure nothing. */
  boolean assignsResults() {
    return !SETTER.matcher(code).find() && (words.contains("from") || words.contains("call"));
  }

  /** Returns the called functions that may write. */
  List<String> listUnknownCalls() {
    return calls.stream().filter(name -> !READING_CALLS.contains(name)).toList();
  }

  private void addWrites() {
    boolean isUpsert = UPSERT.matcher(code).find();
    for (Matcher write = WRITE.matcher(code); write.find(); ) {
      String table = write.group(2) == null ? "" : toKey(write.group(2));
      written.add(table);
      if (write.group(1) == null || isUpsert) {
        add(Kind.CHANGES, table);
      }
    }
  }

  static Pattern compile(String pattern) {
    return Pattern.compile(pattern, Pattern.CASE_INSENSITIVE);
  }

  /** Converts a name as it is written to the form in which names are compared. */
  static String toKey(String name) {
    boolean isQuoted = name.startsWith("\"") || name.startsWith("`");
    return (isQuoted ? name.substring(1, name.length() - 1) : name).toLowerCase(Locale.ROOT);
  }

  void addIf(boolean isPresent, Kind kind) {
    if (isPresent) {
      add(kind, "");
    }
  }

  private void add(Kind kind, String name) {
    all.add(new Effect(kind, name));
  }

  boolean has(Kind kind) {
    return all.stream().anyMatch(effect -> effect.kind == kind);
  }
}
