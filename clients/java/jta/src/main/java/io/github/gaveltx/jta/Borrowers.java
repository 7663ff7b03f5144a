package io.github.gaveltx.jta;

import java.lang.StackWalker.StackFrame;
import java.util.List;

/**
 * Tells a helper that borrows its own connection from a framework that borrows the transaction's
 * connection. Both call the same method, so only the stack shows the difference.
 */
final class Borrowers {
  /** A HELPER would have its own connection without gavel. */
  enum Kind { HELPER, FRAMEWORK, UNKNOWN }

  /** Bounds the search through the wrappers between the borrower and gavel. */
  private static final int MAX_FRAMES = 64;
  /** This proxy borrows so late that the stack no longer shows its own borrower. */
  private static final String LAZY_PROXY =
      "org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy";
  /** These classes are on the stack only while they borrow for a whole transaction. */
  private static final List<String> FRAMEWORKS = List.of(
      "org.springframework.jdbc.datasource.ConnectionHolder",
      "org.springframework.jdbc.datasource.DataSourceUtils",
      "org.springframework.jdbc.datasource.DataSourceTransactionManager",
      "org.hibernate.resource.jdbc.internal.LogicalConnectionManagedImpl");

  private Borrowers() {}

  /** Classifies the caller of getConnection. */
  static Kind findKind() {
    return StackWalker.getInstance().walk(frames -> frames.limit(MAX_FRAMES)
        .map(StackFrame::getClassName)
        .filter(type -> type.startsWith(LAZY_PROXY)
            || FRAMEWORKS.stream().anyMatch(type::startsWith))
        .findFirst().map(type -> type.startsWith(LAZY_PROXY) ? Kind.UNKNOWN : Kind.FRAMEWORK)
        .orElse(Kind.HELPER));
  }
}
