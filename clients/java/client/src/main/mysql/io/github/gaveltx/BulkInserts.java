package io.github.gaveltx;

import java.sql.BatchUpdateException;
import java.sql.SQLException;
import java.util.List;
import java.util.regex.Pattern;

/**
 * Keeps MariaDB from inserting in bulk, where an error undoes earlier statements. The Go package
 * branchsql explains the steps.
 */
final class BulkInserts {
  private static final Pattern SETS_CHECKS = MysqlText.compile(MysqlSql.SETS_CHECKS);
  private static final Pattern SETS_FOR_STATEMENT = MysqlText.compile(MysqlSql.SETS_FOR_STATEMENT);
  private static final Pattern MAY_WRITE = MysqlText.compile(MysqlSql.MAY_WRITE);
  private static final Pattern READS_ROW_COUNT = MysqlText.compile(MysqlSql.READS_ROW_COUNT);

  private final MysqlSession session;
  /** A text may have turned unique_checks off. */
  private boolean needsOverride;
  private volatile boolean isOverridden;
  /** A procedure may have turned the checks off. */
  private boolean hasCalled;
  /** The statement that judges an error of the last call, or null. */
  private String check;

  BulkInserts(MysqlSession session) {
    this.session = session;
  }

  /** Runs a statement that begins the branch, and leaves unique_checks on. */
  void begin(String statement) throws SQLException {
    if (!session.tryRun(MysqlSql.REQUIRE_CHECKS + statement, MysqlSql.CHECK_FAILED)) {
      needsOverride = true;
      override(List.of());
      session.query(statement);
    }
  }

  /** Turns unique_checks on, if an earlier text may have turned it off. It precedes each call. */
  void override(List<MysqlText> texts) throws SQLException {
    if (needsOverride && !needsRowCount(texts)) {
      session.query(MysqlSql.OVERRIDE_CHECKS);
      needsOverride = false;
      isOverridden = true;
    }
  }

  /** Prepares for a call that may set unique_checks. At MariaDB, it precedes each call. */
  void guard(List<MysqlText> texts) throws SQLException {
    for (MysqlText text : texts) {
      hasCalled |= text.mayCall();
    }
    check = hasCalled ? MysqlSql.CHECK_CALL_BULKS : null;
    if (!hasStatement(texts, SETS_CHECKS)) {
      return;
    }
    boolean isLone = texts.size() == 1 && texts.get(0).statements.size() == 1
        && texts.get(0).effect < MysqlSql.HIDES && hasStatement(texts, SETS_FOR_STATEMENT);
    needsOverride |= !isLone;
    if (needsRowCount(texts)) {
      return;
    }
    if (!isLone) {
      restore();
    }
    if (!hasStatement(texts, MAY_WRITE)) {
      return;
    }
    session.query(MysqlSql.COUNT_BULKS); // Even one prepared text can be a batch.
    boolean isOneWrite = texts.size() == 1 && texts.get(0).effect < MysqlSql.HIDES && texts.get(0)
        .statements.stream().filter(text -> MAY_WRITE.matcher(text).lookingAt()).count() == 1;
    check = session.tryRun(MysqlSql.SET_BULK_GUARD, MysqlSql.NO_SAVEPOINTS) && isOneWrite
        ? MysqlSql.CHECK_BULK_GUARD : MysqlSql.CHECK_BULKS;
  }

  /** Gives the session the program's setting again. */
  void restore() throws SQLException {
    if (isOverridden) {
      session.query(MysqlSql.RESTORE_CHECKS);
      isOverridden = false;
    }
  }

  /** Throws if the error of the last call has undone earlier work. */
  void check(SQLException error) throws SQLException {
    if (check == null || !MysqlSql.BULK_ERRORS.contains(error.getErrorCode())) {
      return;
    }
    // A rollback to the guard would undo the other statements of a batch.
    String statement = error instanceof BatchUpdateException
        && check.equals(MysqlSql.CHECK_BULK_GUARD) ? MysqlSql.CHECK_BULKS : check;
    check = null;
    try {
      session.query(statement);
    } catch (SQLException e) {
      SQLException undone = new SQLException(MysqlSql.BULK_UNDONE + "; the error was: "
          + error.getMessage(), error.getSQLState(), error.getErrorCode(), error);
      undone.addSuppressed(e);
      throw undone;
    }
  }

  /** Reports whether a call may read the ROW_COUNT() of the previous call. */
  private static boolean needsRowCount(List<MysqlText> texts) {
    return texts.stream().flatMap(text -> text.statements.stream()).limit(1)
        .anyMatch(statement -> READS_ROW_COUNT.matcher(statement).lookingAt());
  }

  private static boolean hasStatement(List<MysqlText> texts, Pattern pattern) {
    return texts.stream().flatMap(text -> text.statements.stream())
        .anyMatch(statement -> pattern.matcher(statement).lookingAt());
  }
}
