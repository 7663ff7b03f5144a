package io.github.gaveltx.spring;

import jakarta.persistence.EntityManager;
import jakarta.persistence.RollbackException;
import jakarta.transaction.Synchronization;
import org.apache.commons.logging.LogFactory;
import org.hibernate.FlushMode;
import org.hibernate.SessionFactory;
import org.hibernate.engine.spi.SessionImplementor;
import org.springframework.dao.support.DataAccessUtils;
import org.springframework.orm.jpa.DefaultJpaDialect;
import org.springframework.orm.jpa.EntityManagerFactoryInfo;
import org.springframework.orm.jpa.EntityManagerFactoryUtils;
import org.springframework.orm.jpa.JpaDialect;
import org.springframework.transaction.UnexpectedRollbackException;

/**
 * One resource-local session in a transaction. Hibernate runs its usual local transaction on an
 * enlisted connection, so flushes, version checks, listeners and caches keep their order.
 */
final class HibernateSession {
  private final EntityManagerFactoryInfo factory;
  private final SessionTracker tracker;
  private final JpaDialect dialect;
  private final EntityManager entityManager;
  private final SessionImplementor session;
  /** Open-in-view owns the session, and uses it after the transaction. */
  private final boolean borrowed;
  private final RouteCheck routeCheck;
  private Object dialectState;
  /** The second-level cache may get a state that the database does not have. */
  private boolean cacheIsSuspect;

  HibernateSession(
      EntityManagerFactoryInfo factory, EntityManager existing, SessionTracker tracker) {
    this.tracker = tracker;
    this.factory = factory;
    this.dialect =
        factory.getJpaDialect() == null ? new DefaultJpaDialect() : factory.getJpaDialect();
    this.borrowed = existing != null;
    this.entityManager = borrowed ? existing : factory.createNativeEntityManager(null);
    this.session = entityManager.unwrap(SessionImplementor.class);
    this.routeCheck = new RouteCheck(factory.getDataSource(), session);
  }

  EntityManager begin(boolean readOnly) {
    tracker.managed.add(session.getTransactionCoordinator());
    if (!readOnly) { // A router may choose a replica once Spring has published the flag.
      session.addEventListeners(routeCheck);
    }
    releaseConnection();
    entityManager.getTransaction().begin();
    dialectState = dialect.prepareTransaction(entityManager, readOnly, null);
    if (readOnly && !borrowed) {
      session.setDefaultReadOnly(true);
    }
    return entityManager;
  }

  /** Spring has Hibernate keep its connection, but a transaction needs a different one. */
  private void releaseConnection() {
    session.getJdbcCoordinator().getLogicalConnection().manualDisconnect();
  }

  void flush() {
    try {
      if (entityManager.getTransaction().isActive() && !isManual()) {
        entityManager.flush();
      }
    } catch (RuntimeException e) {
      throw DataAccessUtils.translateIfNecessary(e, dialect);
    }
  }

  private boolean isManual() {
    return session.getHibernateFlushMode() == FlushMode.MANUAL;
  }

  /** A session whose transaction the program has ended would lose its later changes. */
  boolean isRollbackOnly() {
    return !session.isOpen() || !entityManager.getTransaction().isActive()
        || entityManager.getTransaction().getRollbackOnly();
  }

  /** Hibernate cannot undo changes of its entities, and detaching them would lose later ones. */
  boolean surviveSavepointRollback() {
    cacheIsSuspect = true;
    return !isRollbackOnly() && TrackedSessions.isEmpty(session);
  }

  /** Commits, and runs the decision after Hibernate's last write and before its cache updates. */
  void commitAround(Runnable decision) {
    Middle middle = new Middle(decision);
    session.getTransaction().registerSynchronization(middle);
    try {
      entityManager.getTransaction().commit();
    } catch (RuntimeException e) {
      if (middle.failure != null) {
        throw middle.failure;
      }
      RuntimeException cause =
          e instanceof RollbackException && e.getCause() instanceof RuntimeException c ? c : e;
      throw DataAccessUtils.translateIfNecessary(cause, dialect);
    }
    if (!middle.hasRun) {
      throw new UnexpectedRollbackException("Hibernate has marked the transaction rollback-only");
    }
  }

  void discard(boolean rolledBack) {
    cacheIsSuspect |= !rolledBack;
    runCleanup("roll back", () -> {
      if (session.isOpen() && entityManager.getTransaction().isActive()) {
        entityManager.getTransaction().rollback();
      }
    });
    // The next transaction of the request would flush the changes of this one.
    if (borrowed && session.isOpen()) {
      entityManager.clear();
    }
  }

  void leave() {
    routeCheck.stop();
    tracker.managed.remove(session.getTransactionCoordinator());
    runCleanup("reset", () -> {
      if (cacheIsSuspect) {
        factory.getNativeEntityManagerFactory().unwrap(SessionFactory.class).getCache()
            .evictAllRegions();
      }
      if (session.isOpen()) {
        dialect.cleanupTransaction(dialectState);
        releaseConnection();
      }
    });
  }

  void close() {
    if (!borrowed) {
      EntityManagerFactoryUtils.closeEntityManager(entityManager);
    }
  }

  /** The databases have their outcome by now, and an error here must not hide it. */
  private void runCleanup(String what, Runnable step) {
    try {
      step.run();
    } catch (RuntimeException e) {
      LogFactory.getLog(HibernateSession.class).warn("could not " + what + " a session", e);
    }
  }

  /** Hibernate wraps what a synchronization throws, so this keeps the original. */
  private static final class Middle implements Synchronization {
    private final Runnable decision;
    private boolean hasRun;
    private RuntimeException failure;

    Middle(Runnable decision) {
      this.decision = decision;
    }

    @Override
    public void beforeCompletion() {
      if (hasRun) {
        return;
      }
      hasRun = true;
      try {
        decision.run();
      } catch (RuntimeException e) {
        failure = e;
        throw e;
      }
    }

    @Override
    public void afterCompletion(int status) {}
  }
}
