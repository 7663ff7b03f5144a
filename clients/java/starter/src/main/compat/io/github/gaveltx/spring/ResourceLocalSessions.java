package io.github.gaveltx.spring;

import io.github.gaveltx.jta.EnlistingDataSource;
import io.github.gaveltx.spring.JpaFactories.Factory;
import io.github.gaveltx.spring.JpaFactories.Mode;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.util.ArrayList;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.dao.InvalidDataAccessApiUsageException;
import org.springframework.orm.jpa.EntityManagerFactoryInfo;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Gives a transaction an EntityManager of each resource-local factory. For a factory without a
 * resource, Spring would open one that it never flushes. Such a factory gets one that refuses every
 * call.
 */
final class ResourceLocalSessions extends JpaSessions {
  private final String prefix;
  private final List<HibernateSession> sessions = new ArrayList<>();
  private final Map<EntityManagerFactory, EntityManagerHolder> holders = new IdentityHashMap<>();
  /** What the thread had before, such as the holder of open-in-view. */
  private final Map<EntityManagerFactory, Object> outer = new IdentityHashMap<>();

  ResourceLocalSessions(List<Factory> factories, SessionTracker tracker, String prefix) {
    super(factories, tracker);
    this.prefix = prefix;
  }

  @Override
  public void open(boolean readOnly) {
    for (Factory factory : factories) {
      EntityManagerFactory bean = factory.bean();
      if (factory.mode() == Mode.JTA || holders.containsKey(bean)) {
        continue;
      }
      EntityManagerHolder before =
          (EntityManagerHolder) TransactionSynchronizationManager.getResource(bean);
      Holder holder = new Holder(openSession(factory, before, readOnly));
      if (before != null) {
        outer.put(bean, TransactionSynchronizationManager.unbindResource(bean));
      }
      holders.put(bean, holder);
    }
  }

  private EntityManager openSession(Factory factory, EntityManagerHolder before, boolean readOnly) {
    String name = factory.name();
    String refused = "EntityManagerFactory " + name + " cannot take part in this transaction: ";
    if (!JpaFactories.wraps(factory.bean(), EnlistingDataSource.class)) {
      return newRefusal(factory.bean(), refused + "name its DataSource in " + prefix + ", or "
          + "the factory in gavel.independent. For a routing DataSource, " + JpaFactories.USE_JTA);
    }
    if (factory.mode() == Mode.UNSUPPORTED) {
      return newRefusal(factory.bean(), refused + "use Hibernate, and no other JTA manager");
    }
    if (tracker.isInPart() && SessionTracker.hasTenants(factory.bean())) {
      return newRefusal(factory.bean(), refused + "GavelFilter would open its session before "
          + "the tenant is known: " + JpaFactories.USE_JTA);
    }
    EntityManagerFactoryInfo info = (EntityManagerFactoryInfo) factory.bean();
    if (before != null && before.getEntityManager().getTransaction().isActive()) {
      throw new IllegalTransactionStateException("EntityManagerFactory " + name + " is in a "
          + "transaction of another manager: use gavel's manager for the outer method too");
    }
    HibernateSession session =
        new HibernateSession(info, before == null ? null : before.getEntityManager(), tracker);
    sessions.add(session);
    return session.begin(readOnly);
  }

  private static EntityManager newRefusal(EntityManagerFactory factory, String advice) {
    // Spring's shared EntityManager calls the methods of the provider's interface.
    Class<? extends EntityManager> type = EntityManager.class;
    if (factory instanceof EntityManagerFactoryInfo i && i.getEntityManagerInterface() != null) {
      type = i.getEntityManagerInterface();
    }
    return ProxyFactory.getProxy(type, (MethodInterceptor) call -> {
      if (call.getMethod().getName().equals("toString")) {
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
    super.flush();
  }

  @Override
  public boolean surviveSavepointRollback() {
    return sessions.stream().allMatch(HibernateSession::surviveSavepointRollback)
        && super.surviveSavepointRollback();
  }

  @Override
  public boolean isRollbackOnly() {
    return sessions.stream().anyMatch(HibernateSession::isRollbackOnly);
  }

  @Override
  public void commit(Runnable decision) {
    if (sessions.size() > 1) {
      // A listener of one session may change entities of another one.
      sessions.forEach(HibernateSession::flush);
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
  private static final class Holder extends EntityManagerHolder implements Suspension.Owned {
    Holder(EntityManager entityManager) {
      super(entityManager);
      setSynchronizedWithTransaction(true);
      setTransactionActive(true);
      requested(); // Spring replaces an active holder that no code has asked for.
    }
  }
}
