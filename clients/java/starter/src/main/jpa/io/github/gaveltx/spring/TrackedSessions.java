package io.github.gaveltx.spring;

import io.github.gaveltx.jta.EnlistingDataSource;
import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.spring.JpaFactories.Factory;
import jakarta.persistence.EntityManager;
import jakarta.transaction.Status;
import jakarta.transaction.Synchronization;
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import org.hibernate.FlushMode;
import org.hibernate.SessionEventListener;
import org.hibernate.SessionFactory;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.event.spi.EventSource;
import org.springframework.dao.InvalidDataAccessApiUsageException;

/**
 * The sessions of one transaction. Hibernate flushes them at the commit, but knows nothing of
 * savepoints. Nothing flushes the session of an independent factory, so its unwritten change
 * prevents the commit.
 */
final class TrackedSessions {
  private final GavelJta jta;
  private final Map<SessionImplementor, Entry> entries = new IdentityHashMap<>();
  private boolean cacheIsSuspect;

  TrackedSessions(GavelJta jta) {
    this.jta = jta;
  }

  synchronized void add(Factory factory, EntityManager entityManager) {
    SessionImplementor session = entityManager instanceof SessionImplementor own
        ? own
        : entityManager.unwrap(SessionImplementor.class);
    if (entries.containsKey(session)) {
      return;
    }
    Entry entry = new Entry(factory, session);
    entries.put(session, entry);
    jta.registerInterposedSynchronization(entry);
    if (factory.isIndependent()) {
      session.addEventListeners(entry);
    }
  }

  private synchronized List<EventSource> listJoined() {
    return entries.values().stream().filter(entry -> !entry.factory.isIndependent())
        .map(entry -> entry.session).filter(s -> s.isOpen() && s.isJoinedToTransaction()).toList();
  }

  void flush() {
    for (SessionImplementor session : listJoined()) {
      if (session.getHibernateFlushMode() != FlushMode.MANUAL) {
        session.flush();
      }
    }
  }

  synchronized void recordRoutes() {
    for (EventSource session : listJoined()) {
      if (session.getActionQueue().hasBeforeTransactionActions()) {
        Entry entry = entries.get(session);
        entry.routes.add(entry.findRoute());
      }
    }
  }

  /** A closed session still flushes at the commit, so it could write the undone changes. */
  synchronized boolean surviveSavepointRollback() {
    cacheIsSuspect = true;
    return entries.values().stream().allMatch(entry -> entry.factory.isIndependent()
        || entry.session.isOpen() && isEmpty(entry.session));
  }

  /** A session without entities is dirty if it has yet to delete an unloaded reference. */
  private static boolean isEmpty(SessionImplementor session) {
    return session.getStatistics().getEntityCount() == 0 && !session.isDirty();
  }

  private final class Entry implements Synchronization, SessionEventListener {
    private static final long serialVersionUID = 1;

    private final transient Factory factory;
    private final transient EventSource session;
    /** The resources that the writes at the commit are meant for. */
    private final transient Set<String> routes = new HashSet<>();
    private boolean closedWithChanges;
    private boolean completed;

    Entry(Factory factory, SessionImplementor session) {
      this.factory = factory;
      this.session = (EventSource) session;
    }

    private boolean hasUnwrittenChanges() {
      return factory.isIndependent() && session.isOpen()
          && session.getHibernateFlushMode() != FlushMode.MANUAL && session.isDirty();
    }

    /** Returns the resource that would get the next statement, or null. */
    private String findRoute() {
      return JpaFactories.wraps(factory.bean(), EnlistingDataSource.class)
          ? DataSources.findResource(JpaFactories.findDataSource(factory.bean()))
          : null;
    }

    @Override
    public void end() {
      closedWithChanges |= !completed && hasUnwrittenChanges();
    }

    @Override
    public void beforeCompletion() {
      if (!routes.isEmpty()
          && routes.stream().anyMatch(route -> !Objects.equals(route, findRoute()))) {
        throw new InvalidDataAccessApiUsageException("an EntityManager of " + factory.name()
            + " has audit rows or version checks for " + routes + ", but now routes to "
            + findRoute() + ": set the routing key in a filter that comes before GavelFilter");
      }
      if (closedWithChanges || hasUnwrittenChanges()) {
        throw new InvalidDataAccessApiUsageException("an EntityManager of " + factory.name()
            + " has changes that would not commit with this transaction: write to an independent "
            + "factory through its own transaction manager");
      }
    }

    @Override
    public void afterCompletion(int status) {
      completed = true;
      if (!factory.isIndependent() && (cacheIsSuspect || status == Status.STATUS_UNKNOWN)) {
        factory.bean().unwrap(SessionFactory.class).getCache().evictAllRegions();
      }
    }
  }
}
