package io.github.gaveltx;

import java.sql.SQLException;
import java.util.Map;

/**
 * An ordinary transaction at MySQL or MariaDB, for a lone branch that got no name from the
 * coordinator. With an invented name, no coordinator would finish a branch that a crash during its
 * commit has left prepared. {@link DelegateBranch} extends it for a database that has opted in.
 *
 * <p>Outside XA, the server allows implicit commits. So statements that might commit are refused,
 * and a savepoint proves at the end that the transaction is still the same.
 */
class OrdinaryBranch extends MysqlBranch {
  /** A text may have had a COMMIT, so a fatal error does not explain a missing savepoint. */
  volatile boolean mayHaveCommitted;

  OrdinaryBranch(Gavel gavel, Transaction transaction, Slot slot, Object source,
      MysqlSession session) throws SQLException {
    super(gavel, transaction, slot, source, session);
  }

  @Override
  void open() throws SQLException {
    session.checkIdle(); // START TRANSACTION would commit an open transaction.
    startTransaction("START TRANSACTION");
    session.query(MysqlSql.SET_GUARD);
  }

  @Override
  void admitText(MysqlText text) throws SQLException {
    if (text.effect > MysqlSql.PLAIN) {
      throw failBy(Reservations.refuseWithoutName("run a statement that might commit"));
    }
    mayHaveCommitted |= text.isAmbiguous;
  }

  @Override
  void leaveOnePhase() throws SQLException {
    throw Reservations.refuseWithoutName("use a second database or call a service");
  }

  @Override
  Map<String, ?> vote() throws SQLException {
    throw new IllegalStateException("an ordinary transaction cannot be prepared");
  }

  @Override
  void sendCommit() throws SQLException {
    checkNoFailure();
    preventReplay();
    checkGuard();
    commitInOnePhase(MysqlSql.COMMIT);
  }

  /** Fails if the transaction has ended before. It drops all savepoints. */
  void checkGuard() throws SQLException {
    session.query(MysqlSql.CHECK_GUARD);
  }

  /** Reports whether the savepoint is known to be missing because of a rollback. */
  boolean wasRolledBack() throws SQLException {
    return firstError != null && !mayHaveCommitted;
  }

  @Override
  void rollBackOpen() throws SQLException {
    if (!session.tryRelease(MysqlSql.CHECK_GUARD)) {
      unproven = !wasRolledBack();
    }
    session.query(MysqlSql.ROLLBACK);
    resetSession();
  }
}
