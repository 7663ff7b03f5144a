package io.github.gaveltx;

import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The first statements of a branch, up to the one that would take its snapshot. The join has taken
 * that already, but LOCK TABLE must come before it. JDBC shows no command tags, so a statement's
 * first word stands for its tag.
 */
final class Opening {
  private static final Pattern WITHOUT_SNAPSHOT = Pattern.compile(
      "(?:\\s|--.*+|/\\*(?s:.*?)\\*/)*+(SET|RESET|SHOW|LOCK|SAVEPOINT|RELEASE|ROLLBACK)\\b"
          + "[^;]*+;?\\s*+",
      Pattern.CASE_INSENSITIVE);

  private final List<String> statements = new ArrayList<>();
  private boolean canRestart;
  private boolean isOver;

  /** With canRestart, the transaction has done nothing before the join. */
  Opening(boolean canRestart) {
    this.canRestart = canRestart;
  }

  /** Records a text, or null for an unknown one. Reports whether it locks before the first read. */
  boolean add(String text) {
    Matcher statement = WITHOUT_SNAPSHOT.matcher(isOver || text == null ? "" : text);
    String word = statement.lookingAt() ? statement.group(1).toUpperCase(Locale.ROOT) : "";
    isOver = !statement.matches();
    // The guard must not be set within a savepoint.
    canRestart &= !isOver && List.of("SET", "RESET", "SHOW", "LOCK").contains(word);
    if (canRestart) {
      statements.add(text + "\n");
    }
    return word.equals("LOCK");
  }

  /** Returns the statements with which the branch can begin again. */
  List<String> replay() throws RefusedException {
    if (!canRestart) {
      throw new RefusedException("above READ COMMITTED, LOCK TABLE must come before the snapshot "
          + "that join takes: join before the connection's first statement, and send LOCK TABLE "
          + "alone and outside of savepoints; or send it before join");
    }
    return statements;
  }
}
