package io.github.gaveltx;

import java.util.ArrayList;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The statements at the start of a text that take no snapshot. The guard's cursor takes it, but SET
 * TRANSACTION and LOCK TABLE must come before that. They change no data, so they may run without
 * the cursor, and they may run twice.
 */
final class Lead {
  private static final String COMMENT = "--[^\\n\\r]*+|/\\*(?:[^*/]|\\*(?!/)|/(?!\\*))*+\\*/";
  private static final Pattern GAP = compile("(?:[\\s;]|" + COMMENT + ")*+");
  /** Those of the group can be repeated. The guard must not be set within a savepoint. */
  private static final Pattern WORD =
      compile("(?:(SET|RESET|SHOW|LOCK|BEGIN|START)|SAVEPOINT|RELEASE|ROLLBACK|FETCH|MOVE)\\b");
  /** It does not match a nested comment, a parameter, or a backslash before a quote. */
  private static final Pattern STATEMENT = compile("(?:[^;'\"$?{/-]|" + COMMENT
      + "|-(?!-)|/(?!\\*)|\"[^\"]*+\"|'(?:[^'\\\\]|\\\\[^'])*+')*+(?=;|\\z)");
  private static final Pattern LOCK = compile("\\bLOCK\\b");
  private static final Pattern MODE =
      compile("(?:SET|RESET|BEGIN|START)\\b.*\\b(?:TRANSACTION|ISOLATION|DEFERRABLE|WRITE)");

  /** Those that can be repeated, up to the first that cannot. */
  final List<String> statements = new ArrayList<>();
  /** The statements up to the last one that must come before the snapshot. */
  List<String> early = List.of();
  /** The text has nothing but the statements. */
  boolean isWhole = true;
  /** A statement that takes the snapshot follows. */
  boolean hasQuery;
  boolean locks;
  boolean setsMode;
  /** A LOCK TABLE may follow a statement that cannot be repeated. */
  boolean locksLate;

  /** Reads the texts of one call, such as those of a batch. */
  Lead(List<String> texts) {
    for (int i = 0; i < texts.size() && !hasQuery; i++) {
      read(texts.get(i));
    }
  }

  private void read(String text) {
    Matcher next = GAP.matcher(text);
    for (int at = 0; lookingAt(next, GAP, at) && next.end() < text.length(); at = next.end()) {
      int start = next.end();
      boolean hasWord = lookingAt(next, WORD, start);
      isWhole &= hasWord && next.group(1) != null;
      if (!hasWord || !lookingAt(next, STATEMENT, start)) {
        isWhole = false;
        hasQuery = !hasWord && !text.startsWith("/*", start);
        locksLate |= !hasQuery && LOCK.matcher(text).find(start);
        return;
      }
      add(next.group());
    }
  }

  private void add(String statement) {
    boolean isLock = LOCK.matcher(statement).lookingAt();
    boolean isMode = MODE.matcher(statement).lookingAt();
    if (!isWhole) {
      locksLate |= isLock;
      return;
    }
    statements.add(statement + "\n"); // It may end with a comment.
    locks |= isLock;
    setsMode |= isMode;
    if (isLock || isMode) {
      early = List.copyOf(statements);
    }
  }

  private static boolean lookingAt(Matcher matcher, Pattern pattern, int at) {
    return matcher.usePattern(pattern).region(at, matcher.regionEnd()).lookingAt();
  }

  private static Pattern compile(String pattern) {
    return Pattern.compile(pattern, Pattern.CASE_INSENSITIVE | Pattern.DOTALL);
  }
}
