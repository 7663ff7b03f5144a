package io.github.gaveltx;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A text of the program for MySQL or MariaDB. The Go package branchsql explains the scan. */
final class MysqlText {
  private static final Pattern PREFIX = compile(MysqlSql.PREFIX);
  private static final Pattern CONDITIONAL = compile(MysqlSql.CONDITIONAL);
  private static final List<Map.Entry<Integer, Pattern>> RULES = MysqlSql.RULES.stream()
      .map(rule -> Map.entry(rule.getKey(), compile(rule.getValue()))).toList();
  private static final Pattern SKIPPED_BY_MARIADB = Pattern.compile(MysqlSql.SKIPPED_BY_MARIADB);
  private static final Pattern SKIPPED_BY_MYSQL = Pattern.compile(MysqlSql.SKIPPED_BY_MYSQL);
  /** A comment, or a mark around an executable comment, whose content counts as SQL. */
  private static final Pattern COMMENT =
      Pattern.compile("(?s)/\\*M?!\\d*|\\*/(?!\\*)|/\\*.*?(?:\\*/|\\z)|(?:#|--(?=\\s))[^\\n]*");
  private static final Pattern KEPT_QUOTE = Pattern.compile("`|\"\\w+\"");
  private static final Pattern DIAGNOSTICS = compile("(?:SHOW|GET)\\b");
  private static final Pattern SAVEPOINT = Pattern.compile("(?i)\\bSAVEPOINT\\s");
  private static final Pattern LAST_RESULT =
      Pattern.compile("(?i)(?:FOUND_ROWS|ROW_COUNT)\\s*+\\(|@@(?:SESSION\\.)?WARNING_COUNT");
  /** The length after which the rest of a plain statement is not copied. */
  private static final int MAX_PLAIN_HEAD = 1024;

  /** They have no comments and no literals. */
  final List<String> statements = new ArrayList<>();
  /** The greatest effect, such as {@link MysqlSql#ENDS}. */
  final int effect;
  /** The server may split the text differently, so only the first statement has counted. */
  final boolean isAmbiguous;
  private final String text;

  MysqlText(String text, boolean isMariaDb, boolean isAmbiguous) {
    this(text, isMariaDb, isAmbiguous, MAX_PLAIN_HEAD);
  }

  private MysqlText(String text, boolean isMariaDb, boolean isAmbiguous, int maxHead) {
    Pattern skipped = isMariaDb ? SKIPPED_BY_MARIADB : SKIPPED_BY_MYSQL;
    this.text = text.contains("/*") ? skipped.matcher(text).replaceAll("/* ") : text;
    this.isAmbiguous = isAmbiguous;
    for (int at = 0; at < this.text.length(); ) {
      at = addStatement(at, maxHead) + 1;
    }
    int greatest = MysqlSql.PLAIN;
    int limit = MysqlSql.XA;
    for (String statement : statements) {
      greatest = Math.max(greatest, Math.min(findEffect(statement), limit));
      if (isAmbiguous) {
        break;
      }
      if (greatest >= MysqlSql.HIDES && CONDITIONAL.matcher(trimPrefix(statement)).lookingAt()) {
        limit = MysqlSql.CALLS;
      }
    }
    this.effect = greatest;
  }

  /** Returns the whole text without comments and literals. A locking clause comes at its end. */
  static String extractCode(String text, boolean isMariaDb) {
    return String.join(";", new MysqlText(text, isMariaDb, false, Integer.MAX_VALUE).statements);
  }

  /** Takes a generated pattern. */
  static Pattern compile(String pattern) {
    return Pattern.compile(pattern, Pattern.CASE_INSENSITIVE | Pattern.DOTALL);
  }

  private static String trimPrefix(String statement) {
    Matcher prefix = PREFIX.matcher(statement);
    return prefix.lookingAt() ? statement.substring(prefix.end()) : statement;
  }

  /** Reports whether the text may run a handler for errors. */
  boolean mayCall() {
    return effect == MysqlSql.CALLS || isAmbiguous;
  }

  boolean mentionsSavepoint() {
    return SAVEPOINT.matcher(text).find();
  }

  boolean mayReadDiagnostics() {
    return startsWith(DIAGNOSTICS);
  }

  /** Reports whether the text may read a value that each statement of the client would replace. */
  boolean mayReadLastResult() {
    return LAST_RESULT.matcher(text).find();
  }

  private boolean startsWith(Pattern pattern) {
    return !statements.isEmpty() && pattern.matcher(statements.get(0)).lookingAt();
  }

  private static int findEffect(String statement) {
    String trimmed = trimPrefix(statement);
    for (Map.Entry<Integer, Pattern> rule : RULES) {
      if (rule.getValue().matcher(trimmed).lookingAt()) {
        return rule.getKey();
      }
    }
    return MysqlSql.HIDES;
  }

  /** Adds the statement that starts at a position, and returns its end. */
  private int addStatement(int start, int maxHead) {
    StringBuilder statement = new StringBuilder();
    Matcher comment = COMMENT.matcher(text);
    Matcher kept = KEPT_QUOTE.matcher(text);
    boolean isLong = false;
    boolean isComplete = false;
    int at = start;
    for (int end; at < text.length() && text.charAt(at) != ';'; at = end) {
      char c = text.charAt(at);
      boolean isQuote = c == '\'' || c == '"' || c == '`';
      boolean isComment = "/*#-".indexOf(c) >= 0 && comment.region(at, text.length()).lookingAt();
      end = isQuote ? skipQuoted(at) : isComment ? comment.end() : at + 1;
      if (!isLong && statement.length() > maxHead) {
        isLong = true;
        isComplete = findEffect(statement.toString()) == MysqlSql.PLAIN;
      }
      if (isComplete) {
        continue;
      } else if (isComment) {
        statement.append(' ');
      } else if (isQuote && !kept.region(at, end).lookingAt()) {
        statement.append("''");
      } else {
        statement.append(text, at, end);
      }
    }
    String result = statement.toString().strip();
    if (!result.isEmpty()) {
      statements.add(result);
    }
    return at;
  }

  private int skipQuoted(int start) {
    char quote = text.charAt(start);
    int at = start + 1;
    while (at < text.length() && text.charAt(at) != quote) {
      at += text.charAt(at) == '\\' && quote != '`' ? 2 : 1;
    }
    return Math.min(at + 1, text.length());
  }
}
