package helpers;

import java.util.function.Consumer;
import javax.sql.DataSource;
import org.jdbi.v3.core.Jdbi;

/** Handles of Jdbi. */
record JdbiBank(DataSource pool, Jdbi jdbi) implements Bank {
  JdbiBank(DataSource pool) {
    this(pool, Jdbi.create(pool));
  }

  /** Jdbi's useHandle would return the handle of an enclosing callback. */
  @Override
  public void withConnection(String key, Consumer<Handle> work) {
    try (var handle = jdbi.open()) {
      work.accept(new Opened(handle));
    }
  }

  private record Opened(org.jdbi.v3.core.Handle handle) implements Handle {
    @Override
    public String run(String text, boolean returnsValue) {
      if (returnsValue) {
        return handle.createQuery(text).mapTo(String.class).one();
      }
      handle.execute(text);
      return null;
    }

    @Override
    public void inSavepoint(Consumer<Handle> work) {
      handle.savepoint("step");
      try {
        work.accept(this);
      } catch (RuntimeException e) {
        handle.rollbackToSavepoint("step");
        throw e;
      }
      handle.releaseSavepoint("step");
    }

    @Override
    public void inTransaction(Consumer<Handle> work) {
      handle.useTransaction(same -> work.accept(this));
    }
  }
}
