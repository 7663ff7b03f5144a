package io.github.gaveltx;

import java.sql.BatchUpdateException;
import java.sql.SQLException;
import java.sql.SQLTransactionRollbackException;
import java.util.Set;

/** The error numbers of MySQL and MariaDB. Their SQLSTATEs are too coarse, and vary by driver. */
final class MysqlErrors {
  static final int UNKNOWN_XID = 1397;
  /** The statement is not allowed in the branch's state, as a COMMIT in an active branch. */
  static final int WRONG_XA_STATE = 1399;
  /** SET TRANSACTION has found an open transaction. */
  static final int IN_TRANSACTION = 1568;

  /** A database or a table is missing, or the account has no privilege on it. */
  private static final Set<Integer> NO_ACCESS = Set.of(1044, 1049, 1142, 1146);
  /** A row changed after the snapshot, lock timeouts, deadlocks, and NOWAIT. */
  private static final Set<Integer> CONFLICTS = Set.of(1020, 1205, 1613, 1213, 1614, 3572);
  private static final String CONFLICT = "40001";

  private MysqlErrors() {}

  /** Gives every conflict the SQLSTATE 40001, so it is retried. The error number stays. */
  static SQLException markConflict(SQLException error) {
    int number = error.getErrorCode();
    if (!CONFLICTS.contains(number) || CONFLICT.equals(error.getSQLState())) {
      return error;
    }
    return error instanceof BatchUpdateException batch
        ? new BatchUpdateException(
            error.getMessage(), CONFLICT, number, batch.getUpdateCounts(), error)
        : new SQLTransactionRollbackException(error.getMessage(), CONFLICT, number, error);
  }

  /** Reports whether a statement on gavel's tables has failed because the set-up is incomplete. */
  static boolean isSetupMissing(SQLException error) {
    return NO_ACCESS.contains(error.getErrorCode());
  }
}
