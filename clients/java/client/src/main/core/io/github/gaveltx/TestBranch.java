package io.github.gaveltx;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.Map;

/** A branch in test mode at any other database, such as H2. It is a local transaction of JDBC. */
final class TestBranch extends Branch {
  private final int originalLevel;
  private volatile boolean isIdle = true;

  TestBranch(Transaction transaction, Background background, Slot slot, Object source,
      Connection connection) throws SQLException {
    super(transaction, background, slot, source, new Wrapped(connection, null, connection));
    this.originalLevel = connection.getTransactionIsolation();
  }

  @Override
  boolean isIdle() {
    return isIdle;
  }

  @Override
  void open() throws SQLException {
    setLevel(switch (transaction.isolation()) {
      case DEFAULT -> originalLevel;
      case READ_COMMITTED -> Connection.TRANSACTION_READ_COMMITTED;
      case REPEATABLE_READ -> Connection.TRANSACTION_REPEATABLE_READ;
      case SERIALIZABLE -> Connection.TRANSACTION_SERIALIZABLE;
    });
    isIdle = false;
    state = State.OPEN;
  }

  /** H2 commits whenever the level is set. */
  private void setLevel(int level) throws SQLException {
    if (level != connection.getTransactionIsolation()) {
      connection.setTransactionIsolation(level);
    }
  }

  @Override
  <T> T runStatement(List<String> texts, Call<T> call) throws SQLException {
    // HSQLDB rejects the release of a savepoint after a rollback to it. The commit releases all.
    return texts.contains("releaseSavepoint") ? null : call.run();
  }

  @Override
  String savepointText(String method) {
    return method;
  }

  @Override
  Map<String, ?> vote() {
    throw new IllegalStateException("test mode prepares no branch");
  }

  @Override
  void sendCommit() throws SQLException {
    connection.commit();
    isIdle = true;
  }

  @Override
  void sendRollback() throws SQLException {
    connection.rollback();
    isIdle = true;
  }

  @Override
  void sendCancel() throws SQLException {
    Statement running = cancellable;
    if (running != null) {
      running.cancel();
    }
  }

  /** An embedded database can lose its data with its last connection. */
  @Override
  void noteRefusal() {}

  @Override
  void giveBack() throws SQLException {
    try {
      if (isIdle && !connection.isClosed()) {
        setLevel(originalLevel);
      }
    } finally {
      super.giveBack();
    }
  }
}
