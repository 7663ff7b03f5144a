package io.github.gaveltx;

import java.util.BitSet;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Classifies the program's SQL for MySQL and MariaDB, in linear time and without recursion. */
final class MysqlText {
  /** The space and the comments before the first word of a statement. */
  private static final String START = "(?is)(?:\\s++|/\\*.*?\\*/|(?:#|--\\s)[^\\n]*+)*+";
  private static final Pattern XA = Pattern.compile(START + "XA\\b");
  private static final Pattern ROLLBACK_TO =
      Pattern.compile(START + "ROLLBACK\\s+(?:WORK\\s+)?TO\\b");
  private static final Pattern PLAIN =
      Pattern.compile(START + "[(\\s]*+(?:" + MysqlSql.PLAIN_WORDS + ")\\b");
  private static final String TEMPORARY = "\\s++(?:OR\\s++REPLACE\\s++)?TEMPORARY\\b";
  private static final Pattern ENDING = Pattern.compile(START + "(?:ALTER|BACKUP|CACHE|CHANGE|CHECK"
      + "|COMMIT|FLUSH|GRANT|INSTALL|LOCK|OPTIMIZE|RENAME|REPAIR|RESET|REVOKE|START|STOP|TRUNCATE"
      + "|UNINSTALL|ANALYZE\\s++(?:\\w++\\s++)?TABLES?|BEGIN(?!\\s++NOT\\b)|LOAD\\s++INDEX"
      + "|ROLLBACK(?!\\s++(?:WORK\\s++)?TO\\b)|SET\\s++PASSWORD"
      + "|(?:CREATE|DROP)(?!" + TEMPORARY + "|\\s++PREPARE\\b))\\b");
  private static final Pattern SET =
      Pattern.compile(START + "SET\\b(?!\\s++(?:PASSWORD|STATEMENT|DEFAULT)\\b)");
  /** A single "@" marks a user variable. */
  private static final Pattern AUTOCOMMIT =
      Pattern.compile("(?i)autocommit(?<!\\wautocommit|[^@]@autocommit)`?\\s*+:?=");
  private static final Pattern HARMLESS = Pattern.compile(START + "(?:(?:CREATE|DROP)" + TEMPORARY
      + "|(?:USE|PREPARE|DEALLOCATE|GET|LOAD\\s++(?:DATA|XML))\\b)");
  private static final Pattern DIAGNOSTICS = Pattern.compile(START + "(?:SHOW|GET)\\b");
  private static final Pattern SAVEPOINT = Pattern.compile("(?i)\\bSAVEPOINT\\s");
  private static final Pattern SECOND_STATEMENT = Pattern.compile(";\\s*+\\S");
  private static final Pattern CALL = Pattern.compile("(?i)(?:CALL|EXECUTE|BEGIN)\\b");
  private static final Pattern LAST_RESULT =
      Pattern.compile("(?i)(?:FOUND_ROWS|ROW_COUNT)\\s*+\\(|@@(?:SESSION\\.)?WARNING_COUNT");

  private MysqlText() {}

  static boolean isXa(String text) {
    return XA.matcher(text).lookingAt();
  }

  static boolean isRollbackToSavepoint(String text) {
    return ROLLBACK_TO.matcher(text).lookingAt();
  }

  /** Reports whether the first statement cannot commit. */
  static boolean isPlain(String text) {
    return PLAIN.matcher(text).lookingAt() || isRollbackToSavepoint(text);
  }

  /** Reports whether the first statement is known to commit or to end the transaction. */
  static boolean endsTransaction(String text) {
    return ENDING.matcher(text).lookingAt()
        || SET.matcher(text).lookingAt() && setsAutoCommit(text);
  }

  /** Is like {@link #isPlain}, and also knows statements such as SET and temporary-table DDL. */
  static boolean keepsTransaction(String text) {
    return isPlain(text) || HARMLESS.matcher(text).lookingAt()
        || SET.matcher(text).lookingAt() && !setsAutoCommit(text);
  }

  static boolean mentionsSavepoint(String text) {
    return SAVEPOINT.matcher(text).find();
  }

  static boolean mayReadDiagnostics(String text) {
    return DIAGNOSTICS.matcher(text).lookingAt();
  }

  /** Reports whether any statement of the text may assign autocommit. */
  private static boolean setsAutoCommit(String text) {
    return AUTOCOMMIT.matcher(text).find();
  }

  static boolean mayHaveSecondStatement(String text) {
    return SECOND_STATEMENT.matcher(text).find();
  }

  /** Reports whether a text may read a value that each statement of the client would replace. */
  static boolean mayReadLastResult(String text) {
    return LAST_RESULT.matcher(text).find();
  }

  /**
   * Reports whether a text may run a handler for errors. Quoting depends on the session's sql_mode,
   * so a statement may start after every semicolon, and after every brace of a JDBC escape.
   */
  static boolean mayCall(String text) {
    Matcher call = CALL.matcher(text);
    BitSet starts = new BitSet();
    starts.set(0);
    // Many possible comments can share one end, which is searched only once.
    int commentEnd = -1;
    int lineEnd = -1;
    for (int at = 0; at < text.length(); at++) {
      char c = text.charAt(at);
      if (c == ';' || c == '{' || starts.get(at) && c <= ' ') {
        starts.set(at + 1);
      } else if (!starts.get(at)) {
        continue;
      } else if (text.startsWith("/*", at)) {
        commentEnd = commentEnd < at + 2 ? find(text, "*/", at + 2) : commentEnd;
        starts.set(commentEnd + 2);
      } else if (c == '#' || text.startsWith("--", at)) {
        lineEnd = lineEnd < at ? find(text, "\n", at) : lineEnd;
        starts.set(lineEnd);
      } else if (call.region(at, text.length()).lookingAt()) {
        return true;
      }
    }
    return false;
  }

  /** Returns the length of the text if the mark is missing. */
  private static int find(String text, String mark, int from) {
    int at = text.indexOf(mark, from);
    return at < 0 ? text.length() : at;
  }
}
