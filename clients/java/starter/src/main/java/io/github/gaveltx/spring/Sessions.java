package io.github.gaveltx.spring;

import org.springframework.beans.factory.ListableBeanFactory;

/** The sessions that an ORM has in one transaction. The defaults are for a program without one. */
interface Sessions {
  Sessions NONE = new Sessions() {};

  /** Opens the sessions. After an error, the caller must still end them. */
  default void open(ListableBeanFactory beans, DataSources dataSources, boolean readOnly) {}

  /** Gives the sessions to the thread. */
  default void bind() {}

  default void unbind() {}

  /** Gives the thread back what it had before the transaction. Lazy loading still works. */
  default void leave() {}

  default void flush() {}

  default boolean isRollbackOnly() {
    return false;
  }

  /** Reports whether the sessions agree with the databases after a rollback to a savepoint. */
  default boolean surviveSavepointRollback() {
    return true;
  }

  /** Runs the ORM's work before commit, then the decision, then the ORM's work after commit. */
  default void commit(Runnable decision) {
    decision.run();
  }

  /** Ends the sessions' transactions without a commit. The outcome may be unknown. */
  default void discard(boolean rolledBack) {}

  default void close() {}
}
