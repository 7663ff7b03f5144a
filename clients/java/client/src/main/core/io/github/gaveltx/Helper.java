package io.github.gaveltx;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/**
 * A loan of a connection, or an inner transaction on such a loan. Where a parameter of this type
 * is null, the outer block is meant.
 */
final class Helper {
  /** How a helper ends. After HAND_OVER, its settings and objects belong to the outer block. */
  enum End { COMMIT, ROLLBACK, HAND_OVER }

  private static final int MAX_QUOTE = 80;

  /** The loan of an inner transaction. A loan refers to itself. */
  final Helper loan;
  /** A statement whose work a rollback would have to undo, or null. */
  volatile String uncommitted;
  /** The functions that uncommitted queries have called, each with one of those queries. */
  final Map<String, String> calls = new ConcurrentHashMap<>();
  /** The program has called setReadOnly on this loan. The shared session keeps its mode. */
  volatile boolean isReadOnly;

  /** Creates a loan. */
  Helper() {
    this.loan = this;
  }

  /** Creates an inner transaction. */
  Helper(Helper loan) {
    this.loan = loan;
  }

  void forgetWork() {
    uncommitted = null;
    calls.clear();
  }

  static boolean isInner(Helper helper) {
    return helper != null && helper.loan != helper;
  }

  /** Shortens a statement for an error message. */
  static String quote(String text) {
    String line = text.strip().replaceAll("\\s+", " ");
    return '"' + (line.length() > MAX_QUOTE ? line.substring(0, MAX_QUOTE) + "..." : line) + '"';
  }
}
