package io.github.gaveltx.spring;

/** The sessions that an ORM has in one transaction. The defaults are for a program without one. */
interface Sessions {
  Sessions NONE = new Sessions() {};

  /** A bean that exists if the application has an ORM. */
  interface Provider {
    /** Returns the sessions of a transaction. It may create lazy beans. */
    Sessions newSessions();
  }

  /** Joins the sessions that the thread already has, such as that of open-in-view. */
  default void joinExisting() {}

  /** Returns Spring's exception for an error of a session, or null. */
  default RuntimeException translate(RuntimeException error) {
    return null;
  }

  default void flush() {}

  /** Makes the commit fail if writes that a flush has left over would go to another database. */
  default void recordRoutes() {}

  /** Reports whether the sessions agree with the databases after a rollback to a savepoint. */
  default boolean surviveSavepointRollback() {
    return true;
  }
}
