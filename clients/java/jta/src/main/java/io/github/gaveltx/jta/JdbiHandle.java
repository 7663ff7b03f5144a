package io.github.gaveltx.jta;

import java.lang.StackWalker.StackFrame;
import java.util.List;

/**
 * Finds the transactions of a Jdbi handle that has borrowed its own connection.
 *
 * <p>On a plain pool, each of them would be a separate transaction. Here Jdbi finds autocommit off,
 * and runs the callback without any further call of JDBC. So only the stack shows where such a
 * transaction begins and ends. Other libraries call commit, which gavel refuses.
 */
final class JdbiHandle {
  private static final String JDBI = "org.jdbi.v3.core.Jdbi";
  private static final String HANDLE = "org.jdbi.v3.core.Handle";
  private static final String SPRING = "org.springframework.jdbc.datasource.DataSourceUtils";
  private static final boolean IS_INSTALLED =
      JdbiHandle.class.getResource("/" + HANDLE.replace('.', '/') + ".class") != null;
  /** Bounds the search through the wrappers between Jdbi and gavel. */
  private static final int MAX_FRAMES = 64;

  /**
   * An open transaction.
   *
   * @param depth counts the calls of inTransaction on the thread's stack, including its own
   */
  private record Open(String name, Thread thread, long depth) {}

  private volatile Open open;

  private JdbiHandle() {}

  /**
   * Returns null unless Jdbi is borrowing a connection. A connection that Spring shares would be in
   * Spring's transaction without gavel too.
   */
  static JdbiHandle findBorrower() {
    boolean isJdbi = IS_INSTALLED && StackWalker.getInstance().walk(frames -> frames
        .limit(MAX_FRAMES).takeWhile(frame -> !frame.getClassName().equals(SPRING))
        .anyMatch(frame -> isCall(frame, JDBI, "open")));
    return isJdbi ? new JdbiHandle() : null;
  }

  /** Follows getAutoCommit, which inTransaction calls first. A nested call joins. */
  void noteAutoCommitCheck() {
    List<StackFrame> caller = StackWalker.getInstance().walk(frames -> frames.limit(MAX_FRAMES)
        .dropWhile(frame -> !frame.getClassName().equals(HANDLE)).limit(2).toList());
    if (caller.size() == 2 && isCall(caller.get(0), HANDLE, "isInTransaction")
        && isCall(caller.get(1), HANDLE, "inTransaction")) {
      long depth = countTransactions(Long.MAX_VALUE);
      Open outer = open;
      if (outer == null || depth <= outer.depth) {
        open = new Open(LazyConnection.newInnerName(), Thread.currentThread(), depth);
      }
    }
  }

  /** Returns the name of the open transaction, or "". */
  String findTransaction() {
    Open last = open;
    if (last != null && last.thread == Thread.currentThread()
        && countTransactions(last.depth) < last.depth) {
      open = null;
      return "";
    }
    return last == null ? "" : last.name;
  }

  private static long countTransactions(long limit) {
    return StackWalker.getInstance().walk(frames ->
        frames.filter(frame -> isCall(frame, HANDLE, "inTransaction")).limit(limit).count());
  }

  private static boolean isCall(StackFrame frame, String type, String method) {
    return frame.getClassName().equals(type) && frame.getMethodName().equals(method);
  }
}
