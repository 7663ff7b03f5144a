package io.github.gaveltx;

import java.sql.SQLException;
import java.util.List;
import java.util.Map;

/**
 * An ordinary transaction at MySQL or MariaDB, for a lone branch that got no name from the
 * coordinator. With an invented name, no coordinator would finish a branch that a crash during its
 * commit has left prepared.
 *
 * <p>Outside XA, the server allows implicit commits. So statements that might commit are refused,
 * and a savepoint proves at the end that the transaction is still the same.
 */
final class OrdinaryBranch extends MysqlBranch {
  /** A text may have had a COMMIT, so a fatal error does not explain a missing savepoint. */
  private boolean mayHaveCommitted;

  OrdinaryBranch(Gavel gavel, Transaction transaction, Slot slot, Object source, Wrapped wrapped)
      throws SQLException {
    super(gavel, transaction, slot, source, wrapped);
  }

  @Override
  void open() throws SQLException {
    // START TRANSACTION would commit an open transaction.
    session.query(MysqlSql.CHECK_IDLE);
    session.query(MysqlSql.COMMIT);
    startTransaction("START TRANSACTION");
    session.query(MysqlSql.SET_GUARD);
  }

  @Override
  <T> T runStatement(List<String> texts, Call<T> call) throws SQLException {
    for (String text : texts) {
      if (!MysqlText.isPlain(text)) {
        throw failBy(Reservations.refuseWithoutName("run a statement that might commit"));
      }
      mayHaveCommitted |= MysqlText.mayHaveSecondStatement(text);
    }
    return super.runStatement(texts, call);
  }

  @Override
  void leaveOnePhase() throws SQLException {
    throw Reservations.refuseWithoutName("use a second database or call a service");
  }

  @Override
  Map<String, ?> vote() {
    throw new IllegalStateException("an ordinary transaction cannot be prepared");
  }

  @Override
  void sendCommit() throws SQLException {
    checkNoFailure();
    preventReplay();
    session.query(MysqlSql.CHECK_GUARD);
    commitInOnePhase(MysqlSql.COMMIT);
  }

  @Override
  void rollBackOpen() throws SQLException {
    try {
      session.query(MysqlSql.CHECK_GUARD);
    } catch (SQLException e) {
      if (e.getErrorCode() != MysqlSql.UNKNOWN_SAVEPOINT) {
        throw e;
      }
      unproven = firstError == null || mayHaveCommitted;
    }
    session.query(MysqlSql.ROLLBACK);
    resetSession();
  }
}
