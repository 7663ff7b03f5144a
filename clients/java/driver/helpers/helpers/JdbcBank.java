package helpers;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.function.Consumer;
import javax.sql.DataSource;

/** Directly borrowed connections. */
record JdbcBank(DataSource pool) implements Bank {
  @Override
  public void withConnection(String key, Consumer<Handle> work) {
    TenantDataSource.TENANT.set(key);
    try (Connection connection = pool.getConnection()) {
      TenantDataSource.TENANT.remove();
      work.accept(new Borrowed(connection));
    } catch (SQLException e) {
      throw new IllegalStateException(e);
    } finally {
      TenantDataSource.TENANT.remove();
    }
  }

  record Borrowed(Connection connection) implements Handle {
    @Override
    public String run(String text, boolean returnsValue) {
      try (PreparedStatement statement = connection.prepareStatement(text)) {
        statement.execute();
        ResultSet rows = statement.getResultSet();
        return returnsValue && rows.next() ? rows.getString(1) : null;
      } catch (SQLException e) {
        throw new IllegalStateException(e);
      }
    }

    @Override
    public void inSavepoint(Consumer<Handle> work) {
      try {
        Savepoint savepoint = connection.setSavepoint();
        try {
          work.accept(this);
        } catch (RuntimeException e) {
          connection.rollback(savepoint);
          throw e;
        }
        connection.releaseSavepoint(savepoint);
      } catch (SQLException e) {
        throw new IllegalStateException(e);
      }
    }

    @Override
    public void inTransaction(Consumer<Handle> work) {
      try {
        connection.setAutoCommit(false);
        try {
          work.accept(this);
          connection.commit();
        } catch (RuntimeException e) {
          connection.rollback();
          throw e;
        } finally {
          connection.setAutoCommit(true);
        }
      } catch (SQLException e) {
        throw new IllegalStateException(e);
      }
    }
  }
}
