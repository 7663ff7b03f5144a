package helpers;

import java.sql.Connection;
import java.sql.Savepoint;
import java.util.Map;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.hibernate.Session;
import org.hibernate.SessionFactory;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;

/** The application's own sessions of Hibernate. */
record HibernateBank(DataSource pool, SessionFactory factory) implements Bank {
  HibernateBank(DataSource pool, boolean isJta) {
    this(pool, newFactory(pool, isJta));
  }

  private static SessionFactory newFactory(DataSource pool, boolean isJta) {
    var bean = new LocalContainerEntityManagerFactoryBean();
    bean.setDataSource(pool);
    if (isJta) {
      bean.setJtaDataSource(pool);
    }
    bean.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
    bean.setManagedTypes(PersistenceManagedTypes.of());
    bean.setJpaPropertyMap(Map.of("hibernate.cache.use_second_level_cache", "false"));
    bean.afterPropertiesSet();
    return bean.getNativeEntityManagerFactory().unwrap(SessionFactory.class);
  }

  @Override
  public void inTransaction(String key, Consumer<Handle> work) {
    factory.inTransaction(session -> work.accept(new Open(session)));
  }

  private record Open(Session session) implements Handle {
    /** A mutation query of Hibernate must not return rows, so other statements use JDBC. */
    @Override
    public String run(String text, boolean returnsValue) {
      return returnsValue
          ? session.createNativeQuery(text, String.class).getSingleResult()
          : session.doReturningWork(jdbc -> new JdbcBank.Borrowed(jdbc).run(text, false));
    }

    @Override
    public void inSavepoint(Consumer<Handle> work) {
      Savepoint savepoint = session.doReturningWork(Connection::setSavepoint);
      try {
        work.accept(this);
      } catch (RuntimeException e) {
        session.doWork(connection -> connection.rollback(savepoint));
        throw e;
      }
      session.doWork(connection -> connection.releaseSavepoint(savepoint));
    }
  }
}
