package io.github.gaveltx;

import java.util.Arrays;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Splits a text into statements, as PostgreSQL does with standard_conforming_strings. */
final class SqlSplitter {
  private static final Pattern DELIMITER = Pattern.compile(BranchSql.DELIMITER_PATTERN);
  private static final Pattern ESCAPED = Pattern.compile(BranchSql.ESCAPED_PATTERN);
  private static final Pattern COMMENT_MARK = Pattern.compile("/\\*|\\*/|\\z");
  private static final Pattern SPACE_OR_LINE_COMMENT = Pattern.compile("\\s++|--[^\\n\\r]*+");

  private final String text;
  private final Matcher delimiter;
  private String statement = "";
  private int start;
  private int at;

  SqlSplitter(String text) {
    this.text = text;
    this.delimiter = DELIMITER.matcher(text);
  }

  /** Replaces comments and quoted parts by spaces, so all positions stay the same. */
  static String blankQuotes(String text) {
    SqlSplitter scanner = new SqlSplitter(text);
    char[] code = text.toCharArray();
    for (Matcher found = scanner.delimiter; found.find(scanner.at); ) {
      String mark = found.group();
      scanner.at = found.end();
      if (mark.equals("/*")) {
        scanner.skipComment();
      } else if (!mark.equals(";") && !mark.startsWith("--")) {
        scanner.skipQuoted(mark);
      }
      Arrays.fill(code, found.start(), scanner.at, ' ');
    }
    return new String(code);
  }

  /** Removes comments, and the contents of literals unless they count as code. */
  static String extractCode(String text, boolean keepsLiterals) {
    SqlSplitter scanner = new SqlSplitter(text);
    StringBuilder code = new StringBuilder();
    for (Matcher found = scanner.delimiter; found.find(scanner.at); ) {
      String mark = found.group();
      code.append(text, scanner.at, found.start());
      scanner.at = found.end();
      if (mark.equals("/*")) {
        scanner.skipComment();
      }
      if (mark.equals("/*") || mark.startsWith("--")) {
        code.append(' ');
      } else if (mark.equals(";") || keepsLiterals && mark.startsWith("$")) {
        code.append(mark); // The body has its own comments.
      } else {
        scanner.skipQuoted(mark);
        boolean isKept = keepsLiterals || mark.equals("\"");
        code.append(isKept ? text.substring(found.start(), scanner.at) : "''");
      }
    }
    return code.append(text, scanner.at, text.length()).toString();
  }

  /** Moves to the next statement that is not empty, and reports whether there is one. */
  boolean next() {
    start = at;
    do {
      statement = readStatement().toString().trim();
    } while (statement.isEmpty() && at < text.length());
    return !statement.isEmpty();
  }

  /** Reports whether the next statement starts with a pattern. It copies no text. */
  boolean nextStartsWith(Pattern pattern) {
    int from = at;
    Matcher line = SPACE_OR_LINE_COMMENT.matcher(text);
    while (true) {
      if (line.region(at, text.length()).lookingAt()) {
        at = line.end();
      } else if (text.startsWith("/*", at)) {
        at += 2;
        skipComment();
      } else {
        boolean isMatch = pattern.matcher(text).region(at, text.length()).lookingAt();
        at = from;
        return isMatch;
      }
    }
  }

  /** Returns the current statement without comments. */
  String statement() {
    return statement;
  }

  /** Returns the current statement as it was written. */
  String source() {
    return text.substring(start, at);
  }

  private StringBuilder readStatement() {
    StringBuilder result = new StringBuilder();
    while (delimiter.find(at)) {
      String mark = delimiter.group();
      result.append(text, at, delimiter.start());
      at = delimiter.end();
      if (mark.equals(";")) {
        return result;
      } else if (mark.equals("/*")) {
        skipComment();
        result.append(' ');
      } else if (!mark.startsWith("--")) {
        skipQuoted(mark);
        result.append(text, delimiter.start(), at);
      }
    }
    result.append(text, at, text.length());
    at = text.length();
    return result;
  }

  private void skipComment() {
    Matcher mark = COMMENT_MARK.matcher(text);
    for (int depth = 1; depth > 0 && mark.find(at); at = mark.end()) {
      depth += text.startsWith("/*", mark.start()) ? 1 : -1;
    }
  }

  private void skipQuoted(String opening) {
    String closing = opening;
    if (opening.equalsIgnoreCase("E'")) {
      closing = "'";
      Matcher part = ESCAPED.matcher(text);
      while (part.region(at, text.length()).lookingAt()) {
        at = part.end();
      }
    }
    int end = text.indexOf(closing, at);
    at = end < 0 ? text.length() : end + closing.length();
  }
}
