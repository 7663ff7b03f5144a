package io.github.gaveltx;

import java.util.ArrayList;
import java.util.List;
import java.util.regex.Pattern;

/**
 * The statements at the start of a text that take no snapshot. The guard's cursor takes it, but SET
 * TRANSACTION and LOCK TABLE must come before that. They change no data, so they may run without
 * the cursor, and they may run twice.
 */
final class Lead {
  private static final String COMMENT = "--[^\\n\\r]*+|/\\*(?:[^*/]|\\*(?!/)|/(?!\\*))*+\\*/";
  /** It does not match a nested comment, a parameter, or a backslash before a quote. */
  private static final Pattern PLAIN = compile("(?:[^'\"$?{/-]|" + COMMENT
      + "|-(?!-)|/(?!\\*)|\"[^\"]*+\"|'(?:[^'\\\\]|\\\\[^'])*+')*+");
  private static final Pattern LOCK = compile("LOCK\\b");
  private static final Pattern LEAD = compile(BranchSql.LEAD_PATTERN);
  private static final Pattern QUERY = compile(BranchSql.QUERY_PATTERN);
  private static final Pattern PASSIVE = compile(BranchSql.PASSIVE_PATTERN);
  private static final Pattern MODE = compile(BranchSql.MODE_PATTERN);
  private static final Pattern SERIALIZABLE = compile(BranchSql.SERIALIZABLE_PATTERN);
  private static final Pattern EXCLUSIVE = compile(BranchSql.EXCLUSIVE_PATTERN);
  private static final Pattern ONCE = compile(BranchSql.ONCE_PATTERN);

  /** Those that can be repeated, up to the first that cannot. */
  final List<String> statements = new ArrayList<>();
  /** The statements up to the last one that must come before the snapshot. */
  final List<String> early = new ArrayList<>();
  /** The text has nothing but the statements. */
  boolean isWhole = true;
  /** A statement that takes the snapshot follows. */
  boolean hasQuery;
  boolean locks;
  boolean setsMode;
  boolean setsSerializable;
  /** A LOCK TABLE cannot be repeated, or follows a statement that cannot. */
  boolean locksLate;
  /** A lock is ACCESS EXCLUSIVE, so it assigns the transaction's number. */
  boolean assignsNumber;
  /** One statement is passive, such as NOTIFY. */
  boolean hasPassive;

  /** Reads the texts of one call, such as those of a batch. */
  Lead(List<String> texts) {
    this(texts, false);
  }

  private Lead(List<String> texts, boolean endsAtPassive) {
    for (int i = 0; i < texts.size() && !hasQuery; i++) {
      readText(texts.get(i), endsAtPassive);
    }
    isWhole &= !hasQuery;
  }

  /** Returns the lead that the texts have if a passive statement counts as a query. */
  static Lead beforePassive(List<String> texts) {
    return new Lead(texts, true);
  }

  private void readText(String text, boolean endsAtPassive) {
    SqlSplitter splitter = new SqlSplitter(text);
    while (true) {
      hasQuery = splitter.nextStartsWith(QUERY); // A query can be too long to copy.
      if (hasQuery || !splitter.next()) {
        return;
      }
      String statement = splitter.statement();
      hasQuery = !startsWith(statement, LEAD) || endsAtPassive && startsWith(statement, PASSIVE);
      if (hasQuery) {
        return;
      }
      isWhole = isWhole && !startsWith(statement, ONCE)
          && PLAIN.matcher(splitter.source()).matches();
      addStatement(statement);
    }
  }

  private void addStatement(String statement) {
    boolean isLock = startsWith(statement, LOCK);
    boolean isMode = startsWith(statement, MODE);
    assignsNumber |= startsWith(statement, EXCLUSIVE);
    hasPassive |= startsWith(statement, PASSIVE);
    if (!isWhole) {
      locksLate |= isLock;
      return;
    }
    statements.add(statement);
    locks |= isLock;
    setsMode |= isMode;
    setsSerializable |= startsWith(statement, SERIALIZABLE);
    if (isLock || isMode) {
      early.addAll(statements.subList(early.size(), statements.size()));
    }
  }

  private static boolean startsWith(String text, Pattern pattern) {
    return pattern.matcher(text).lookingAt();
  }

  private static Pattern compile(String pattern) {
    return Pattern.compile(pattern, Pattern.CASE_INSENSITIVE);
  }
}
