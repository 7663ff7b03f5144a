package io.github.gaveltx;

import java.io.EOFException;
import java.io.IOException;
import java.sql.BatchUpdateException;
import java.sql.SQLException;
import java.sql.SQLNonTransientConnectionException;
import java.sql.SQLRecoverableException;
import java.sql.SQLTransientConnectionException;
import java.util.List;
import java.util.regex.Pattern;

/**
 * Keeps a lost connection to a database or a coordinator from looking like a disconnect of an HTTP
 * client. Spring discards such an error, and answers with status 200. It looks for an EOFException
 * among the causes, and for two phrases in the message of the last cause.
 *
 * <p>This applies only to the causes of gavel's own errors. A statement must throw the driver's
 * exception unchanged, because programs catch its class.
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
    return cause instanceof SQLException sql ? copyWithCause(sql, lost) : lost;
  }

  /** Keeps the classes of JDBC by which frameworks translate a lost connection. */
  private static SQLException copyWithCause(SQLException error, Throwable cause) {
    String message = error.getMessage();
    String state = error.getSQLState();
    int code = error.getErrorCode();
    if (error instanceof BatchUpdateException batch) {
      return new BatchUpdateException(message, state, code, batch.getLargeUpdateCounts(), cause);
    } else if (error instanceof SQLRecoverableException) {
      return new SQLRecoverableException(message, state, code, cause);
    } else if (error instanceof SQLTransientConnectionException) {
      return new SQLTransientConnectionException(message, state, code, cause);
    }
    return error instanceof SQLNonTransientConnectionException
        ? new SQLNonTransientConnectionException(message, state, code, cause)
        : new SQLException(message, state, code, cause);
  }
}
