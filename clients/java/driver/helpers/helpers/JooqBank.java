package helpers;

import java.util.function.Consumer;
import javax.sql.DataSource;
import org.jooq.DSLContext;
import org.jooq.TransactionListener;
import org.jooq.impl.DSL;
import org.jooq.tools.jdbc.JDBCUtils;

/** Transactions of jOOQ, with a listener that sets the tenant. */
record JooqBank(DataSource pool, DSLContext root) implements Bank {
  private static final ThreadLocal<String> TENANT = ThreadLocal.withInitial(() -> "");

  JooqBank(DataSource pool, String url) {
    this(pool, DSL.using(pool, JDBCUtils.dialect(url)).configuration()
        .derive(TransactionListener.onBeginEnd(event -> {
          if (!TENANT.get().isEmpty()) {
            event.dsl().fetch("SELECT set_config('app.tenant', ?, true)", TENANT.get());
          }
        })).dsl());
  }

  @Override
  public void inTransaction(String key, Consumer<Handle> work) {
    TENANT.set(key);
    try {
      root.transaction(inner -> {
        TENANT.remove();
        work.accept(new Open(inner.dsl()));
      });
    } finally {
      TENANT.remove();
    }
  }

  private record Open(DSLContext dsl) implements Handle {
    @Override
    public String run(String text, boolean returnsValue) {
      if (returnsValue) {
        return dsl.fetchSingle(text).get(0, String.class);
      }
      dsl.execute(text);
      return null;
    }

    @Override
    public void inSavepoint(Consumer<Handle> work) {
      dsl.transaction(nested -> work.accept(new Open(nested.dsl())));
    }
  }
}
