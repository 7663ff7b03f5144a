package io.github.gaveltx.spring;

import io.github.gaveltx.spring.JpaFactories.Factory;
import jakarta.persistence.PersistenceException;
import java.util.List;
import java.util.Objects;
import org.springframework.orm.jpa.EntityManagerFactoryInfo;
import org.springframework.orm.jpa.EntityManagerFactoryUtils;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** The sessions of the factories that take part. Spring opens them on demand. */
final class JpaSessions implements Sessions {
  private final List<Factory> factories;
  private final SessionTracker tracker;

  JpaSessions(List<Factory> factories, SessionTracker tracker) {
    this.factories = factories;
    this.tracker = tracker;
  }

  /** Otherwise a method that only changes loaded entities would commit without them. */
  @Override
  public void joinExisting() {
    for (Factory factory : factories) {
      if (TransactionSynchronizationManager.hasResource(factory.bean()) || mustOpenEarly(factory)) {
        tracker.current()
            .add(factory, EntityManagerFactoryUtils.getTransactionalEntityManager(factory.bean()));
      }
    }
  }

  /** Behind the filter, open-in-view would close its own session before the transaction ends. */
  private boolean mustOpenEarly(Factory factory) {
    return tracker.isInPart() && !SessionTracker.hasTenants(factory.bean());
  }

  @Override
  public RuntimeException translate(RuntimeException error) {
    for (Factory factory : factories) {
      if (error instanceof PersistenceException
          && factory.bean() instanceof EntityManagerFactoryInfo i && i.getJpaDialect() != null) {
        return i.getJpaDialect().translateExceptionIfPossible(error);
      }
    }
    return null;
  }

  @Override
  public void flush() {
    try {
      tracker.current().flush();
    } catch (RuntimeException e) {
      throw Objects.requireNonNullElse(translate(e), e);
    }
  }

  @Override
  public void recordRoutes() {
    tracker.current().recordRoutes();
  }

  @Override
  public boolean surviveSavepointRollback() {
    return tracker.current().surviveSavepointRollback();
  }
}
