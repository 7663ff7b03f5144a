package io.github.gaveltx.spring;

/** The sessions that an ORM has in one transaction. The defaults are for a program without one. */
interface Sessions {
  Sessions NONE = new Sessions() {};

  /** A bean that exists if the application has an ORM. */
  interface Provider {
    /** Returns the unopened sessions of a transaction. It may create lazy beans. */
    Sessions newSessions();
  }

  /** Opens the sessions. After an error, the caller must still end them. */
  default void open(boolean readOnly) {}

  /** Joins the JTA sessions that the thread already has, such as that of open-in-view. */
  default void joinExisting() {}

  /** Returns Spring's exception for an error of a JTA session, or null. */
  default RuntimeException translate(RuntimeException error) {
    return null;
  }

  /** Gives the sessions to the thread. */
  default void bind() {}

  default void unbind() {}

  /** Gives the thread back what it had before the transaction. Lazy loading still works. */
  default void leave() {}

  default void flush() {}

  /** Makes the commit fail if writes that a flush has left over would go to another database. */
  default void recordRoutes() {}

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
