package io.github.gaveltx.spring;

import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.dao.InvalidDataAccessApiUsageException;
import org.springframework.orm.jpa.EntityManagerFactoryInfo;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/**
 * Gives a transaction an EntityManager of each factory. For a factory without a resource, Spring
 * would open one that it never flushes. Such a factory gets one that refuses every call.
 */
final class JpaSessions implements Sessions {
  private final List<HibernateSession> sessions = new ArrayList<>();
  private final Map<EntityManagerFactory, EntityManagerHolder> holders = new IdentityHashMap<>();
  /** What the thread had before, such as the holder of open-in-view. */
  private final Map<EntityManagerFactory, Object> outer = new IdentityHashMap<>();

  @Override
  public void open(ListableBeanFactory beans, DataSources dataSources, boolean readOnly) {
    beans.getBeansOfType(EntityManagerFactory.class, false, true).forEach((name, factory) -> {
      if (holders.containsKey(factory) || wraps(factory, DataSources.Independent.class)
          || dataSources.isIndependent(name)) {
        return;
      }
      EntityManagerHolder before =
          (EntityManagerHolder) TransactionSynchronizationManager.getResource(factory);
      Holder holder = new Holder(open(name, factory, before, readOnly));
      if (before != null) {
        outer.put(factory, TransactionSynchronizationManager.unbindResource(factory));
      }
      holders.put(factory, holder);
    });
  }

  private EntityManager open(
      String name, EntityManagerFactory factory, EntityManagerHolder before, boolean readOnly) {
    String refused = "EntityManagerFactory " + name + " cannot take part in this transaction: ";
    if (!wraps(factory, DataSources.Resource.class)) {
      return refusing(factory,
          refused + "name its DataSource in gavel.resources, or the factory in gavel.independent");
    }
    EntityManagerFactoryInfo info = (EntityManagerFactoryInfo) factory;
    if (!ClassUtils.isPresent("org.hibernate.SessionFactory", getClass().getClassLoader())
        || !HibernateSession.accepts(info)) {
      return refusing(factory, refused + "use Hibernate, with resource-local transactions");
    }
    if (before != null && before.getEntityManager().getTransaction().isActive()) {
      throw new IllegalTransactionStateException("EntityManagerFactory " + name + " is in a "
          + "transaction of another manager: use gavel's manager for the outer method too");
    }
    HibernateSession session =
        new HibernateSession(info, before == null ? null : before.getEntityManager());
    sessions.add(session);
    return session.begin(readOnly);
  }

  private static boolean wraps(EntityManagerFactory factory, Class<?> marker) {
    DataSource source = factory instanceof EntityManagerFactoryInfo i ? i.getDataSource() : null;
    try {
      return source != null && source.isWrapperFor(marker);
    } catch (SQLException | IllegalStateException e) {
      return false; // A routing DataSource without a key has no target, so its use is refused.
    }
  }

  private static EntityManager refusing(EntityManagerFactory factory, String advice) {
    // Spring's shared EntityManager calls the methods of the provider's interface.
    Class<? extends EntityManager> type = EntityManager.class;
    if (factory instanceof EntityManagerFactoryInfo i && i.getEntityManagerInterface() != null) {
      type = i.getEntityManagerInterface();
    }
    return Proxies.of(type, (proxy, method, args) -> {
      if (method.getName().equals("toString")) {
        return advice;
      }
      throw new InvalidDataAccessApiUsageException(advice);
    });
  }

  @Override
  public void bind() {
    holders.forEach(TransactionSynchronizationManager::bindResource);
  }

  @Override
  public void unbind() {
    holders.keySet().forEach(TransactionSynchronizationManager::unbindResourceIfPossible);
  }

  @Override
  public void leave() {
    outer.forEach(TransactionSynchronizationManager::bindResource);
    sessions.forEach(HibernateSession::leave);
  }

  @Override
  public void flush() {
    sessions.forEach(HibernateSession::flush);
  }

  @Override
  public boolean isRollbackOnly() {
    return sessions.stream().anyMatch(HibernateSession::isRollbackOnly);
  }

  @Override
  public boolean surviveSavepointRollback() {
    return sessions.stream().allMatch(HibernateSession::surviveSavepointRollback);
  }

  @Override
  public void commit(Runnable decision) {
    if (sessions.size() > 1) {
      flush(); // A listener of one session may change entities of another one.
    }
    commitFrom(0, decision);
  }

  /** Nests the commits, so each session is between its two halves at the decision. */
  private void commitFrom(int index, Runnable decision) {
    if (index == sessions.size()) {
      decision.run();
    } else {
      sessions.get(index).commitAround(() -> commitFrom(index + 1, decision));
    }
  }

  @Override
  public void discard(boolean rolledBack) {
    sessions.forEach(session -> session.discard(rolledBack));
  }

  @Override
  public void close() {
    sessions.forEach(HibernateSession::close);
  }

  /** It counts as active, so a JpaTransactionManager takes part instead of committing alone. */
  private static final class Holder extends EntityManagerHolder {
    Holder(EntityManager entityManager) {
      super(entityManager);
      setSynchronizedWithTransaction(true);
      setTransactionActive(true);
      requested(); // Spring replaces an active holder that no code has asked for.
    }
  }
}
