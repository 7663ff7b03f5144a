package helpers;

import java.util.function.Consumer;
import javax.sql.DataSource;

/** One library at one database. */
interface Bank {
  /** A connection or a transaction of the library. */
  interface Handle {
    /** Runs a statement, and returns its only value if it has to. */
    String run(String text, boolean returnsValue);

    void inSavepoint(Consumer<Handle> work);

    /** Runs a transaction on this connection. */
    default void inTransaction(Consumer<Handle> work) {
      throw new UnsupportedOperationException("the library has no connections");
    }
  }

  DataSource pool();

  /** Runs a transaction on a new connection. The key is a tenant, or "". */
  default void inTransaction(String key, Consumer<Handle> work) {
    withConnection("", connection -> connection.inTransaction(work));
  }

  default void withConnection(String key, Consumer<Handle> work) {
    throw new UnsupportedOperationException("the library has no connections");
  }
}
