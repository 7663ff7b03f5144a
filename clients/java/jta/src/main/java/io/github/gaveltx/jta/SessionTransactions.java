package io.github.gaveltx.jta;

import java.sql.Connection;
import java.util.HashSet;
import java.util.Set;

/**
 * The transactions that the application begins on one session of an ORM, within a JTA transaction.
 * With a resource-local factory, each of them would have its own connection and local settings.
 * A session has one thread at a time.
 */
final class SessionTransactions {
  private static final ThreadLocal<SessionTransactions> BORROWER = new ThreadLocal<>();

  /** The name of the open transaction, or "". */
  private String open = "";
  private String last = "";
  /** The joined connections that the open transaction has used. */
  private final Set<Connection> used = new HashSet<>();

  /** Names the session that borrows a connection on this thread. The value null means none. */
  static void setBorrower(SessionTransactions session) {
    BORROWER.set(session);
  }

  /** Returns null unless a session is borrowing a connection. */
  static SessionTransactions findBorrower() {
    return BORROWER.get();
  }

  void begin() {
    if (open.isEmpty()) {
      open = LazyConnection.newInnerName();
      last = open;
    }
  }

  /** Returns the name of the open transaction, or "", for a call on a joined connection. */
  String noteCall(Connection joined) {
    if (!open.isEmpty()) {
      used.add(joined);
    }
    return open;
  }

  /**
   * Ends the open transaction. Its pending changes need its local settings, so they are flushed
   * now. Without such settings they wait for the outer commit, as under any JTA manager.
   */
  void commit(Runnable flush) {
    try {
      if (used.stream().anyMatch(LazyConnection::switchesSettings)) {
        flush.run();
      }
    } finally {
      open = "";
      used.clear();
    }
  }

  /** Audit rows and version checks wait for the outer commit. They get the last settings. */
  void reopenLast() {
    open = last;
  }

  void reset() {
    open = "";
    last = "";
    used.clear();
  }
}
