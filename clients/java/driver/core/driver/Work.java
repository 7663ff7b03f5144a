package driver;

/** The steps that need a transaction, in the idiom of one library. */
public interface Work {
  void add(String at, String account, int amount) throws Exception;

  void sql(String at, String text) throws Exception;

  void commit(String at) throws Exception;

  void rollback(String at) throws Exception;

  void nested(String at, Library.Body body) throws Exception;

  /** Returns what a program would hand to another thread. */
  Work forOtherThread() throws Exception;

  default void hook(boolean beforeCommit, Library.Body body) {
    throw new UnsupportedOperationException("hook");
  }

  default void publish(Step step) throws Exception {
    throw new UnsupportedOperationException("publish");
  }

  /** Does nothing in a library that joins at the first statement. */
  default void join(String at) throws Exception {}
}
