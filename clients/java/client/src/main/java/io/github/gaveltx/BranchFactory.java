package io.github.gaveltx;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.stream.Stream;
import javax.sql.DataSource;

/**
 * Creates the branches of one transaction, and decides when it needs two phases. The transaction
 * serializes the calls.
 */
final class BranchFactory {
  private final Gavel gavel;
  private final Transaction transaction;
  private final Enlistment enlistment;
  private boolean isPlain;
  /** The latest branch, or null. */
  private Branch last;
  /** It is null unless a branch runs without XA at a database that has opted in. */
  private DelegateBranch delegate;

  BranchFactory(Gavel gavel, Transaction transaction, Enlistment enlistment, boolean mayStayAlone) {
    this.gavel = gavel;
    this.transaction = transaction;
    this.enlistment = enlistment;
    this.isPlain = gavel.testMode || mayStayAlone && gavel.plainCommit;
  }

  /** Reports whether one phase is enough so far. Outside tests there is at most one branch then. */
  boolean isPlain() {
    return isPlain;
  }

  /** A reader without a timeout also ends with COMMIT, as it does without gavel. */
  boolean canCommitPlainly() {
    return isPlain && last != null
        || last instanceof PostgresBranch && !transaction.deadline.isStarted();
  }

  /** Chooses the delegate at the commit. A branch that already runs without XA comes first. */
  void chooseDelegate(List<Branch> branches) {
    String obstacle = null;
    if (enlistment.isPart()) {
      obstacle = "it belongs to a called service";
    } else if (delegate != null && !delegate.slot.readOnly()) {
      obstacle = PostgresDelegate.describeRival(delegate);
    } else if (transaction.snapshots.needsMarks()) {
      obstacle = "the transaction is globally serializable";
    }
    PostgresDelegate.choose(transaction, branches, obstacle);
  }

  /** Returns the branch that decides the transaction, or null if the coordinator decides. */
  Delegate findDelegate(List<Branch> branches) {
    for (Branch branch : branches) {
      if (branch instanceof PostgresBranch postgres && postgres.delegate != null) {
        return postgres.delegate;
      }
    }
    return delegate == null || delegate.slot.readOnly() ? null : new MysqlDelegate(delegate);
  }

  /** Returns a branch that has not begun. The source is a Connection or a DataSource. */
  Branch create(String resource, Object source) throws SQLException {
    if (last != null && !gavel.testMode) {
      leavePlainMode(List.of(resource));
    }
    if (!isPlain) {
      enlistment.slot(resource); // No connection is held during this call.
    }
    if (transaction.isIsolated && !(source instanceof DataSource)) {
      throw new RefusedException("global isolation must see every statement, and those on the "
          + "given connection bypass it: write tx.join(name, dataSource)");
    }
    last = source instanceof DataSource pool
        ? borrowUntilOutage(resource, pool)
        : newBranch(resource, source, (Connection) source);
    return last;
  }

  /** Switches to two phases, before further resources or a called service join. */
  void leavePlainMode(List<String> joining) throws GavelException {
    transaction.startTimeout();
    if (last != null) {
      String resource = last.slot.resource();
      try {
        if (isPlain) {
          last.leaveOnePhase();
          enlistment.enlistAfterWork(Stream.concat(Stream.of(resource), joining.stream()).toList());
          last.acceptSlot(enlistment.slot(resource));
        }
        last.applyTimeout();
      } catch (GavelException e) {
        throw e;
      } catch (SQLException e) {
        throw Outcomes.failedAt(enlistment.id(), resource, last.failBy(e));
      }
    }
    isPlain = false;
  }

  private Branch borrowUntilOutage(String resource, DataSource pool) throws SQLException {
    boolean mayHoldRows = last != null || enlistment.hasRemoteWork();
    if (!mayHoldRows || isPlain || enlistment.slot(resource).number().isEmpty()) {
      return borrowBranch(resource, pool);
    }
    PoolWait wait = new PoolWait(gavel.background, transaction, enlistment, resource);
    wait.scheduleCheck();
    try {
      return borrowBranch(resource, pool);
    } catch (SQLException e) {
      wait.checkNotInterrupted();
      throw e;
    } finally {
      wait.end();
    }
  }

  private Branch borrowBranch(String resource, DataSource pool) throws SQLException {
    DataSource replica = transaction.canUseReplica() ? Replicas.findPool(pool) : null;
    PoolLimit limit = PoolLimit.of(replica == null ? pool : replica);
    passGate(resource, limit);
    Connection connection = gavel.poolStalls.borrow(enlistment.id(), pool, limit);
    try {
      if (replica != null) {
        Replicas.chooseReadOnlyPool(connection);
      }
      Branch branch = newBranch(resource, pool, connection);
      branch.pool = limit;
      return branch;
    } catch (SQLException | RuntimeException e) {
      try {
        connection.close();
      } catch (SQLException notClosed) {
        e.addSuppressed(notClosed);
      }
      throw e;
    }
  }

  /** Fails the transaction if it is the victim of a cycle of waits for pools. */
  private void passGate(String resource, PoolLimit limit) throws GavelException {
    var cycle = gavel.poolGate.request(transaction.poolUser, resource, limit, transaction.deadline);
    if (!cycle.isEmpty()) {
      transaction.fail(() -> Outcomes.aborted(enlistment.id(), "deadlock between the connection "
          + "pools of " + String.join(", ", cycle) + ": each connection belongs to a transaction "
          + "that waits for another of these pools; name all databases in Options.over, or use "
          + "them in a fixed order", "ROLLED_BACK_BY_CLIENT", "40P01"));
    }
    transaction.checkNotFailed();
  }

  private Branch newBranch(String resource, Object source, Connection connection)
      throws SQLException {
    String product = connection.getMetaData().getDatabaseProductName();
    if (!MysqlBranch.supports(product)) {
      Slot slot = assignSlot(resource);
      return gavel.testMode && !"PostgreSQL".equalsIgnoreCase(product)
          ? new TestBranch(transaction, gavel.background, slot, source, connection)
          : new PostgresBranch(gavel, transaction, slot, source, Session.of(connection, product));
    }
    transaction.snapshots.refuse(Snapshots.NO_MYSQL);
    MysqlSession session = new MysqlSession(MysqlBranch.admit(connection, transaction.locks));
    return newMysqlBranch(resource, source, session);
  }

  private Branch newMysqlBranch(String resource, Object source, MysqlSession session)
      throws SQLException {
    // The server reports no open transaction before the delegate has used a table.
    if (delegate != null && delegate.wrapped.driver() == session.wrapped.driver()) {
      throw new RefusedException("the connection for " + resource + " has already joined: use one "
          + "connection for each resource");
    }
    Slot slot = assignSlot(resource);
    if (canAvoidXa(slot, session)) {
      delegate = new DelegateBranch(gavel, transaction, slot, source, session, isPlain);
      return delegate;
    }
    if (!isPlain || gavel.testMode) {
      return new XaBranch(gavel, transaction, slot, source, session, false);
    }
    slot = enlistment.reserve(resource);
    return slot.number().isEmpty()
        ? new OrdinaryBranch(gavel, transaction, slot, source, session)
        : new XaBranch(gavel, transaction, slot, source, session, true);
  }

  private boolean canAvoidXa(Slot slot, MysqlSession session) {
    if (gavel.testMode || delegate != null || enlistment.isPart()) {
      return false;
    }
    if (transaction.options.readOnly()) {
      return session.isKnownDelegate(); // A reader may have no access to gavel's tables.
    }
    boolean canGrant = isPlain ? !gavel.withoutGrant.contains(slot.resource()) : slot.mayDelegate();
    return canGrant && DelegateBranch.canBegin(session, gavel.background, transaction.deadline);
  }

  private Slot assignSlot(String resource) throws GavelException {
    return isPlain
        ? Slot.local(resource, transaction.options.readOnly())
        : enlistment.slot(resource);
  }
}
