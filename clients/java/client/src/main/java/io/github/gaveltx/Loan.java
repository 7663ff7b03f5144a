package io.github.gaveltx;

import java.sql.Connection;
import java.sql.SQLException;

/**
 * A connection that a helper has borrowed within a transaction. It shares the session of a joined
 * connection, but has its own settings and inner transactions. Applications get such connections
 * from the DataSource of gavel-jta, and do not need this class.
 *
 * <p>While autocommit is off, statements belong to an inner transaction. Its commit ends its local
 * settings, temporary tables and cursors. Its changes commit with the outer transaction.
 *
 * <p>A loan has one thread at a time.
 */
public final class Loan {
  private final Helper loan = new Helper();
  /** These fields are null until {@link #attach}. */
  private volatile Branch branch;
  private volatile Connection guarded;
  private volatile Connection front;
  /** It is null until the program has set or read the mode. The pool's mode applies then. */
  private volatile Boolean autoCommit;
  /** It is null until the inner transaction has a statement. */
  private volatile Helper inner;
  private volatile Helper lastInner;
  private volatile boolean isClosed;
  /** The program has the driver's connection, and can write unseen at any time, as with COPY. */
  private volatile boolean isUnwrapped;

  /** Creates a loan that has no connection yet. */
  public Loan() {}

  /**
   * Returns the connection for the loan's statements. Further calls return the same connection.
   *
   * @param joined is a result of {@link Transaction#join}
   * @param front is the connection that the program holds. Statements refer to it.
   */
  public Connection attach(Connection joined, Connection front) {
    if (guarded == null) {
      this.branch = Guard.findBranch(joined);
      this.front = front;
      this.guarded = Guard.wrap(branch, this);
      branch.noteLoan(loan);
    }
    return guarded;
  }

  /** Reports whether {@link #attach} was called. */
  public boolean isAttached() {
    return guarded != null;
  }

  /**
   * Gives the attached loan the settings of a second connection from the joined DataSource, which
   * may have chosen them for the current thread, such as a tenant.
   */
  public void copySettings() throws SQLException {
    copySettings(branch, loan);
  }

  /** Does the same as {@link #copySettings()} for a joined connection. */
  public static void copySettings(Connection joined) throws SQLException {
    copySettings(Guard.findBranch(joined), null);
  }

  private static void copySettings(Branch branch, Helper loan) throws SQLException {
    try (Connection sample = SecondConnection.borrow(branch)) {
      branch.copySettings(loan, sample);
    }
  }

  /** Makes the client's transactions leave one connection of a resource for such copies. */
  public static void keepSpareConnection(Transaction transaction, String resource) {
    transaction.gate.keepSpare(resource);
  }

  Helper helper() {
    return loan;
  }

  Connection front() {
    return front;
  }

  /** Returns the sender of the next statement. A closed loan sends for the outer block. */
  Helper findSender() {
    if (isClosed) {
      return null;
    }
    if (inner == null && !(autoCommit == null ? branch.wasAutoCommit : autoCommit)) {
      inner = new Helper(loan);
      lastInner = inner;
    }
    return inner == null ? loan : inner;
  }

  void noteUnwrap() {
    isUnwrapped = true;
    Helper sender = findSender();
    if (sender.uncommitted == null) {
      sender.uncommitted = "unwrap";
    }
  }

  /** Returns the mode. It starts as true, so libraries mark where their transactions begin. */
  public boolean getAutoCommit() {
    if (autoCommit == null && inner == null) {
      autoCommit = true;
    }
    return autoCommit != null && autoCommit;
  }

  /** Sets the mode. Switching autocommit on commits the inner transaction. */
  public void setAutoCommit(boolean isOn) throws SQLException {
    autoCommit = isOn;
    if (isOn && inner != null) {
      commit();
    }
    if (!isOn) {
      loan.forgetWork(); // Without gavel, the earlier statements have committed.
      if (isUnwrapped && inner == null && !isClosed) {
        noteUnwrap();
      }
    }
  }

  /** Ends the inner transaction. It throws if the outer transaction can no longer commit. */
  public void commit() throws SQLException {
    if (branch != null && !branch.transaction.isCommitted()) {
      branch.transaction.checkOpen();
    }
    endInner(Helper.End.COMMIT);
  }

  /** Ends the inner transaction. If work is uncommitted, the outer transaction fails. */
  public void rollback() throws SQLException {
    if (isUnwrapped && !isClosed) {
      noteUnwrap();
    }
    String work = findUncommitted(inner == null ? loan : inner);
    if (work != null) {
      branch.refuse("a helper has sent ROLLBACK after " + Helper.quote(work) + ", and gavel cannot "
          + "undo only that helper's work: let the error end the transaction, or use a savepoint");
    }
    abandon();
  }

  /** Returns a statement that a rollback would have to undo, or null. */
  private String findUncommitted(Helper helper) throws SQLException {
    if (branch == null || !branch.transaction.isOpen() || branch.transaction.hasFailed()) {
      return null;
    }
    if (helper.uncommitted != null || helper.calls.isEmpty()) {
      return helper.uncommitted;
    }
    return branch.findWritingFunctions(helper.calls.keySet()).stream().map(helper.calls::get)
        .findAny().orElse(null);
  }

  /** Ends the inner transaction, whose work the caller undoes in another way. */
  public void abandon() throws SQLException {
    endInner(Helper.End.ROLLBACK);
  }

  /**
   * Passes the session's settings to the outer block. A pool would roll an open transaction back,
   * so the outer transaction fails if the program has switched autocommit off and left work
   * uncommitted. If the pool has autocommit off, the work stays, as under any JTA manager.
   */
  public void close() throws SQLException {
    if (isClosed) {
      return;
    }
    String work = autoCommit != null && inner != null ? findUncommitted(inner) : null;
    if (work != null) {
      branch.refuse("a helper has closed its connection without a commit after "
          + Helper.quote(work) + ", which means ROLLBACK: call commit, or remove "
          + "setAutoCommit(false)");
    }
    isClosed = true;
    endInner(autoCommit == null ? Helper.End.HAND_OVER : Helper.End.ROLLBACK);
    if (branch != null) {
      branch.helpers.end(loan, Helper.End.HAND_OVER);
    }
  }

  /** Reports whether {@link #close} was called. */
  public boolean isClosed() {
    return isClosed;
  }

  /** Continues the last inner transaction, for work that a library defers to the outer commit. */
  public void reopen() {
    isClosed = false;
    inner = lastInner;
  }

  private void endInner(Helper.End end) throws SQLException {
    Helper ended = inner;
    inner = null;
    loan.forgetWork();
    if (ended != null) {
      branch.helpers.end(ended, end);
    }
  }
}
