package io.github.gaveltx.jta;

import java.lang.StackWalker.StackFrame;
import java.util.List;

/**
 * Tells a helper that borrows its own connection from a framework that borrows the transaction's
 * connection. Both call the same method, so only the stack shows the difference.
 */
final class Borrowers {
  /** Bounds the search through the wrappers between the borrower and gavel. */
  private static final int MAX_FRAMES = 64;
  /**
   * These classes are on the stack only while they borrow for a whole transaction. The lazy proxy
   * borrows so late that the stack no longer shows its own borrower.
   */
  private static final List<String> FRAMEWORKS = List.of(
      "org.springframework.jdbc.datasource.ConnectionHolder",
      "org.springframework.jdbc.datasource.DataSourceUtils",
      "org.springframework.jdbc.datasource.DataSourceTransactionManager",
      "org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy$",
      "org.hibernate.resource.jdbc.internal.LogicalConnectionManagedImpl");

  private Borrowers() {}

  /** Reports whether the caller of getConnection would have its own connection without gavel. */
  static boolean isHelper() {
    return StackWalker.getInstance().walk(frames -> frames.limit(MAX_FRAMES)
        .map(StackFrame::getClassName)
        .noneMatch(type -> FRAMEWORKS.stream().anyMatch(type::startsWith)));
  }
}
