package io.github.gaveltx;

import java.sql.BatchUpdateException;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Finds out whether an error has made MariaDB undo earlier statements. The Go package branchsql
 * explains the check.
 */
final class BulkInserts {
  private static final Pattern TARGET = MysqlText.compile(MysqlSql.BULK_TARGET);
  private static final Pattern WRITES_NOTHING = MysqlText.compile(MysqlSql.WRITES_NOTHING);
  private static final Pattern OVERRIDES_CHECKS = MysqlText.compile(MysqlSql.OVERRIDES_CHECKS);

  /** The targets of earlier statements, and whether they have passed the check. */
  private final Map<String, Boolean> isFilled = new HashMap<>();
  /** The target of the last statement. */
  private String last = "";
  /** Work precedes the last statement. {@link #hasWork} includes that statement. */
  private boolean hadWork;
  private boolean hasWork;
  private boolean overridesChecks;

  /** Returns "" for a statement that is no INSERT or LOAD. */
  static String findTarget(String statement) {
    Matcher match = TARGET.matcher(MysqlText.trimPrefix(statement));
    return match.lookingAt()
        ? Objects.requireNonNullElse(match.group(1), MysqlSql.UNKNOWN_TARGET) : "";
  }

  /** Must precede each call that sends texts of the program. */
  void record(List<MysqlText> texts) {
    overridesChecks = false;
    for (MysqlText text : texts) {
      for (String statement : text.statements) {
        keepLast();
        last = findTarget(statement);
        hasWork = hasWork || !WRITES_NOTHING.matcher(MysqlText.trimPrefix(statement)).lookingAt();
        overridesChecks |= OVERRIDES_CHECKS.matcher(statement).lookingAt();
      }
      if (text.effect >= MysqlSql.HIDES) {
        keepLast();
        isFilled.putIfAbsent(MysqlSql.UNKNOWN_TARGET, false);
      } else if (texts.size() == 1 && text.statements.size() == 1 && text.isRollbackToSavepoint()) {
        isFilled.clear();
      }
    }
  }

  /** Throws unless the error of the last call has undone only its own statement. */
  void check(MysqlSession session, SQLException error) throws SQLException {
    long laterRows = 0;
    if (error instanceof BatchUpdateException batch) {
      keepLast();
      laterRows = countLaterRows(batch);
    }
    List<String> suspects = new ArrayList<>(isFilled.keySet());
    suspects.removeIf(isFilled::get);
    if (!last.isEmpty() && !isFilled.containsKey(last)
        && !MysqlSql.BAD_ROWS.contains(error.getErrorCode())) {
      suspects.add(last);
    }
    if (MysqlSql.BULK_ERRORS.contains(error.getErrorCode())) {
      suspects.add(MysqlSql.UNKNOWN_TARGET);
    }
    last = "";
    if (!hadWork || suspects.isEmpty() || !overridesChecks && hasChecksOn(session)) {
      return;
    }
    for (String target : suspects) {
      try {
        session.query(
            MysqlSql.CHECK_FILLED.replace("$2", Long.toString(laterRows)).replace("$1", target));
      } catch (SQLException e) {
        SQLException undone = new SQLException(MysqlSql.BULK_UNDONE + "; the error was: "
            + error.getMessage(), error.getSQLState(), error.getErrorCode(), error);
        undone.addSuppressed(e);
        throw undone;
      }
      isFilled.put(target, true);
    }
  }

  private static boolean hasChecksOn(MysqlSession session) throws SQLException {
    try {
      session.query(MysqlSql.CHECK_NO_BULK);
      return true;
    } catch (SQLException e) {
      if (e.getErrorCode() != MysqlSql.CHECK_FAILED) {
        throw e;
      }
      return false;
    }
  }

  /** The drivers continue a batch after an error, and so fill the emptied table again. */
  private static long countLaterRows(BatchUpdateException batch) {
    return Arrays.stream(Objects.requireNonNullElse(batch.getUpdateCounts(), new int[0]))
        .dropWhile(count -> count != Statement.EXECUTE_FAILED)
        .mapToLong(count -> count == Statement.SUCCESS_NO_INFO ? 1 : Math.max(count, 0)).sum();
  }

  /** Counts the last statement as earlier work. */
  private void keepLast() {
    if (!last.isEmpty()) {
      isFilled.putIfAbsent(last, false);
    }
    last = "";
    hadWork = hasWork;
  }
}
