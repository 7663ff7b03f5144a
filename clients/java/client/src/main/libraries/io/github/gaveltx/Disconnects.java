package io.github.gaveltx;

import java.io.EOFException;
import java.io.IOException;
import java.sql.SQLException;
import java.util.List;
import java.util.regex.Pattern;

/**
 * Keeps a lost connection to a database or a coordinator from looking like a disconnect of an HTTP
 * client. Spring discards such an error, and answers with status 200. It looks for an EOFException
 * among the causes, and for two phrases in the message of the last cause.
 */
final class Disconnects {
  private static final Pattern PHRASES =
      Pattern.compile("broken pipe|connection reset by peer", Pattern.CASE_INSENSITIVE);

  private Disconnects() {}

  /** Returns the cause, which may be null, or a substitute that has it as a suppressed error. */
  static Throwable disguise(Throwable error, Throwable cause) {
    List<Throwable> causes = Outcomes.listCauses(cause);
    Throwable last = cause == null ? error : causes.get(causes.size() - 1);
    if (causes.stream().noneMatch(EOFException.class::isInstance)
        && !PHRASES.matcher(String.valueOf(last.getMessage())).find()) {
      return cause;
    }
    IOException lost = new IOException("the connection was lost");
    if (cause != null) {
      lost.addSuppressed(cause);
    }
    return cause instanceof SQLException sql
        ? new SQLException(sql.getMessage(), sql.getSQLState(), sql.getErrorCode(), lost)
        : lost;
  }
}
