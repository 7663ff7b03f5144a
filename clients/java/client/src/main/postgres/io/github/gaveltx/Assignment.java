package io.github.gaveltx;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A part of a text that changes a setting. The server cannot list them, because pg_settings omits
 * custom settings and the role.
 *
 * @param name is {@link #ALL}, or "" if SQL computes the name
 */
record Assignment(Scope scope, String name) {
  enum Scope { LOCAL, SESSION, ROLLBACK }

  /** The name of RESET ALL and ROLLBACK TO. */
  static final String ALL = "*";
  static final String USER = "session_authorization";
  static final String ROLE = "role";

  private static final Pattern MAY_SET = compile(BranchSql.MAY_SET_PATTERN);
  private static final Pattern SET = compile(BranchSql.SET_PATTERN);
  private static final Pattern ROLLBACK_TO = compile(BranchSql.ROLLBACK_TO_PATTERN);
  private static final Pattern SET_CONFIG = compile(BranchSql.SET_CONFIG_PATTERN);
  private static final Pattern ARGUMENT = compile(BranchSql.ARGUMENT_PATTERN);
  private static final Pattern FALSE = compile(BranchSql.FALSE_PATTERN);
  private static final Pattern IGNORED = compile(BranchSql.IGNORED_SETTING_PATTERN);
  private static final Pattern CAPITALS = Pattern.compile("[A-Z]+");
  private static final Map<String, String> KEYWORDS = Map.of(
      "all", ALL, "authorization", USER, "names", "client_encoding", "schema", "search_path");
  /** The scanner reads at most this many characters before a parenthesis, and of an argument. */
  private static final int MAX_CALL = 64;
  private static final int MAX_ARGUMENT = 1024;

  static Pattern compile(String pattern) {
    return Pattern.compile(pattern, Pattern.CASE_INSENSITIVE);
  }

  /** Returns the assignments of a text in their order, for each row of parameters. */
  static List<Assignment> findAll(String text, List<Map<Integer, Object>> rows) {
    if (!MAY_SET.matcher(text).find()) {
      return List.of();
    }
    List<Assignment> found = new ArrayList<>();
    String numbered = numberPlaceholders(text);
    for (Map<Integer, Object> parameters : rows) {
      for (SqlSplitter splitter = new SqlSplitter(numbered); splitter.next(); ) {
        for (Assignment assignment : scanStatement(splitter.statement(), parameters)) {
          if (!isIgnored(assignment.name)) {
            found.add(assignment);
          }
          if (assignment.name.equals(USER)) { // The server resets the role with the user.
            found.add(new Assignment(assignment.scope, ROLE));
          }
        }
      }
      if (found.isEmpty() && !text.toLowerCase(Locale.ROOT).contains("set_config")) {
        break; // The other rows of a batch cannot differ.
      }
    }
    return found;
  }

  /** Reports whether all helpers share a setting. */
  static boolean isIgnored(String name) {
    return IGNORED.matcher(name).lookingAt();
  }

  /** The server folds only ASCII letters in names. */
  static String foldCase(String name) {
    return CAPITALS.matcher(name).replaceAll(match -> match.group().toLowerCase(Locale.ROOT));
  }

  /** Replaces the placeholders of JDBC by $1, $2 and so on. Two question marks are an operator. */
  private static String numberPlaceholders(String text) {
    String code = SqlSplitter.blankQuotes(text);
    StringBuilder result = new StringBuilder();
    int from = 0;
    for (int at, number = 1; (at = code.indexOf('?', from)) >= 0; ) {
      boolean isOperator = code.startsWith("??", at);
      result.append(text, from, at).append(isOperator ? "?" : " $" + number++ + " ");
      from = at + (isOperator ? 2 : 1);
    }
    return result.append(text, from, text.length()).toString();
  }

  private static List<Assignment> scanStatement(String statement, Map<Integer, Object> parameters) {
    Matcher set = SET.matcher(statement);
    if (set.lookingAt()) {
      String name = foldCase(set.group(2).replaceAll("[\\s\"]", ""));
      Scope scope = set.group(1) == null ? Scope.SESSION : Scope.LOCAL;
      return List.of(new Assignment(scope, KEYWORDS.getOrDefault(name, name)));
    }
    return ROLLBACK_TO.matcher(statement).lookingAt()
        ? List.of(new Assignment(Scope.ROLLBACK, ALL))
        : scanCalls(statement, parameters);
  }

  /** Returns the assignments of the calls of set_config. */
  private static List<Assignment> scanCalls(String statement, Map<Integer, Object> parameters) {
    List<Assignment> found = new ArrayList<>();
    String code = SqlSplitter.blankQuotes(statement);
    Matcher call = SET_CONFIG.matcher(statement).useTransparentBounds(true);
    // An open call has the positions of its parenthesis and its commas. Other brackets have none.
    Deque<List<Integer>> open = new ArrayDeque<>();
    for (int at = 0; at < code.length(); at++) {
      char mark = code.charAt(at);
      if (mark == '(' || mark == '[') {
        boolean isCall = call.region(Math.max(at - MAX_CALL, 0), at).find();
        open.push(isCall ? new ArrayList<>(List.of(at)) : List.of());
      } else if (mark == ',' && !open.isEmpty() && !open.peek().isEmpty()) {
        open.peek().add(at);
      } else if ((mark == ')' || mark == ']') && !open.isEmpty()) {
        List<Integer> starts = open.pop();
        if (starts.size() == 3) {
          String name = evaluateArgument(statement, starts.get(0) + 1, starts.get(1), parameters);
          String isLocal = evaluateArgument(statement, starts.get(2) + 1, at, parameters);
          // An unknown is_local counts as true, so the value cannot reach another transaction.
          Scope scope = FALSE.matcher(isLocal).lookingAt() ? Scope.SESSION : Scope.LOCAL;
          found.add(new Assignment(scope, foldCase(name)));
        }
      }
    }
    return found;
  }

  /** Returns the text of a constant or a parameter, and "" for any other expression. */
  private static String evaluateArgument(
      String statement, int start, int end, Map<Integer, Object> parameters) {
    Matcher argument = ARGUMENT.matcher(statement).region(start, end);
    if (end - start > MAX_ARGUMENT || !argument.lookingAt()) {
      return "";
    }
    return argument.group(3) == null
        ? Objects.requireNonNullElse(argument.group(1), argument.group(2))
        : String.valueOf(parameters.getOrDefault(Integer.valueOf(argument.group(3)), ""));
  }
}
