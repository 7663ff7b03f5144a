package driver;

/** Runs the blocks of programs in the idiom of one library. Its constructor takes the Settings. */
public interface Library {
  /** The inner steps of a block. */
  interface Body {
    void run(Work work) throws Exception;
  }

  /** The inner steps of a lock. */
  interface Locked {
    void run(long token) throws Exception;
  }

  String version() throws Exception;

  void transaction(Step step, Body body) throws Exception;

  void local(String at, Body body) throws Exception;

  default void locked(Step step, Locked body) throws Exception {
    throw new UnsupportedOperationException("locked");
  }

  default void execute(Step step) throws Exception {
    throw new UnsupportedOperationException("execute");
  }

  default void autocommit(String at, String text) throws Exception {
    throw new UnsupportedOperationException("autocommit");
  }

  default void request(String url, String payload) {
    throw new UnsupportedOperationException("request");
  }

  /** Returns the URL of the library's server. */
  default String serve() {
    throw new UnsupportedOperationException("serve");
  }

  default String waitSql(Throwable error) {
    return "";
  }

  boolean isRetryable(Throwable error);
}
