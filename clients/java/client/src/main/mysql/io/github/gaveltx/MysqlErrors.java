package io.github.gaveltx;

import java.sql.BatchUpdateException;
import java.sql.SQLException;
import java.sql.SQLTransactionRollbackException;

/** Classifies errors by number. The SQLSTATEs of MySQL are too coarse, and vary by driver. */
final class MysqlErrors {
  private static final String CONFLICT = "40001";
  private static final int STATEMENT_BINLOG = 1665;

  private MysqlErrors() {}

  /** Gives every conflict the SQLSTATE 40001, so it is retried. The error number stays. */
  static SQLException markConflict(SQLException error) {
    int number = error.getErrorCode();
    if (!MysqlSql.CONFLICTS.contains(number) || CONFLICT.equals(error.getSQLState())) {
      return error;
    }
    return error instanceof BatchUpdateException batch
        ? new BatchUpdateException(
            error.getMessage(), CONFLICT, number, batch.getUpdateCounts(), error)
        : new SQLTransactionRollbackException(error.getMessage(), CONFLICT, number, error);
  }

  /** Reports whether the session was lost. MariaDB's driver reports 25S03 after it reconnects. */
  static boolean isDisconnect(SQLException error) {
    String state = String.valueOf(error.getSQLState());
    return state.startsWith("08") || state.equals("25S03");
  }

  /** Reports whether a branch could not begin because its session has an open transaction. */
  static boolean isInTransaction(SQLException error) {
    int number = error.getErrorCode();
    return number == MysqlSql.IN_TRANSACTION || number == MysqlSql.OUTSIDE_XA
        || number == MysqlSql.WRONG_XA_STATE;
  }

  /** Reports whether a branch's row may have been refused because a setting has changed. */
  static boolean isCausedBySetting(SQLException error) {
    int number = error.getErrorCode();
    return number == MysqlSql.CHECK_FAILED || number == MysqlSql.READ_ONLY
        || number == STATEMENT_BINLOG;
  }

  /** Reports whether a statement on gavel's tables has failed because the set-up is incomplete. */
  static boolean isSetupMissing(SQLException error) {
    return MysqlSql.NO_ACCESS.contains(error.getErrorCode());
  }
}
