package io.github.gaveltx.jta;

import io.github.gaveltx.Loan;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.HashMap;
import java.util.Map;

/**
 * The transactions that the application begins on one session of an ORM, within a JTA transaction.
 * With a resource-local factory, the session would have its own connection. A session has one
 * thread at a time.
 */
final class SessionTransactions {
  private static final ThreadLocal<SessionTransactions> BORROWER = new ThreadLocal<>();

  /** The loan on each joined connection that a transaction of the session has used. */
  private final Map<Connection, Loan> loans = new HashMap<>();
  private boolean isOpen;
  /** The number of connections that the session holds. */
  private int held;

  /** Names the session that borrows a connection on this thread. The value null means none. */
  static void setBorrower(SessionTransactions session) {
    BORROWER.set(session);
  }

  /** Returns null unless a session is borrowing a connection. */
  static SessionTransactions findBorrower() {
    return BORROWER.get();
  }

  boolean isOpen() {
    return isOpen;
  }

  void begin() {
    isOpen = true;
  }

  /** Returns the loan for a call on a joined connection, or null for the outer transaction. */
  Loan findLoan(Connection joined) throws SQLException {
    if (isOpen) {
      loans.compute(joined, (key, loan) -> loan == null || loan.isClosed() ? new Loan() : loan)
          .setAutoCommit(false);
    }
    return loans.get(joined);
  }

  void noteBorrowing() {
    held++;
  }

  /** Under JTA, Hibernate releases its connection after each statement. The loan outlasts that. */
  void noteRelease() throws SQLException {
    held--;
    closeUnusedLoans();
  }

  private void closeUnusedLoans() throws SQLException {
    if (held == 0 && !isOpen) {
      for (Loan loan : loans.values()) {
        loan.close();
      }
    }
  }

  /** Ends the open transaction. Later helpers must see its changes, so they are flushed now. */
  void commit(Runnable flush) throws SQLException {
    if (!isOpen) {
      return;
    }
    flush.run();
    isOpen = false;
    for (Loan loan : loans.values()) {
      loan.setAutoCommit(true);
    }
    closeUnusedLoans();
  }

  /** Ends the open transaction. Hibernate marks the outer transaction rollback-only. */
  void rollBack() throws SQLException {
    isOpen = false;
    for (Loan loan : loans.values()) {
      loan.abandon();
      loan.setAutoCommit(true);
    }
    closeUnusedLoans();
  }

  /** Audit rows and version checks wait for the outer commit. They get the last settings. */
  void reopenLast() {
    loans.values().forEach(Loan::reopen);
  }

  void reset() {
    isOpen = false;
    loans.clear();
  }
}
