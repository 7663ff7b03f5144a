package io.github.gaveltx.spring;

import io.github.gaveltx.Part;
import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.jta.GavelJtaPlatform;
import io.github.gaveltx.spring.JpaFactories.Factory;
import io.github.gaveltx.spring.JpaFactories.Mode;
import jakarta.persistence.EntityManagerFactory;
import jakarta.transaction.Status;
import java.lang.reflect.Method;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.aopalliance.intercept.MethodInterceptor;
import org.hibernate.SessionFactory;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.transaction.jta.platform.spi.JtaPlatform;
import org.hibernate.event.service.spi.EventListenerRegistry;
import org.hibernate.event.spi.EventType;
import org.hibernate.event.spi.MergeEvent;
import org.hibernate.resource.transaction.spi.TransactionCoordinator;
import org.hibernate.resource.transaction.spi.TransactionCoordinatorBuilder;
import org.hibernate.service.ServiceRegistry;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.orm.jpa.EntityManagerFactoryInfo;
import org.springframework.util.ClassUtils;

/** Finds the sessions that handle entities in a transaction, by listening to Hibernate's events. */
final class SessionTracker {
  /** The base class of the events differs between versions of Hibernate. */
  private static final ClassValue<Method> GET_SESSION = new ClassValue<>() {
    @Override
    protected Method computeValue(Class<?> event) {
      return ClassUtils.getMethod(event, "getSession");
    }
  };

  /**
   * Identifies the sessions that a {@link HibernateSession} or a second manager commits, also in
   * suspended transactions. The temporary sessions of Envers share their parent's coordinator.
   */
  final Set<TransactionCoordinator> managed = ConcurrentHashMap.newKeySet();

  private final GavelJta jta;
  private final Policy policy;
  private final Map<SessionFactory, Mode> modes = new ConcurrentHashMap<>();
  private final Map<SessionFactory, Factory> factories = new ConcurrentHashMap<>();

  SessionTracker(GavelJta jta, Policy policy) {
    this.jta = jta;
    this.policy = policy;
  }

  Object newPlatform() {
    return new GavelJtaPlatform(jta);
  }

  /** Reports whether the thread's transaction belongs to a calling service. */
  boolean isInPart() {
    return jta.getResource(Part.class) != null;
  }

  /** Reports whether a session of the factory chooses a tenant when it opens. */
  static boolean hasTenants(EntityManagerFactory factory) {
    return findHibernate(factory).getCurrentTenantIdentifierResolver() != null;
  }

  /** Returns null for another provider. */
  private static SessionFactoryImplementor findHibernate(EntityManagerFactory factory) {
    Object provider = factory instanceof EntityManagerFactoryInfo info
        ? info.getNativeEntityManagerFactory()
        : factory;
    return provider instanceof SessionFactory hibernate
        ? hibernate.unwrap(SessionFactoryImplementor.class)
        : null;
  }

  /** Returns the mode of a factory. The first call adds the listeners. */
  Mode track(String name, EntityManagerFactory factory) {
    SessionFactoryImplementor hibernate = findHibernate(factory);
    return hibernate == null ? Mode.UNSUPPORTED : modes.computeIfAbsent(hibernate, key -> {
      var tracked = new Factory(name, factory, readMode(hibernate.getServiceRegistry()));
      registerFactory(hibernate, tracked);
      return tracked.mode();
    });
  }

  /** Tracks the changes outside the factory's own transactions, which Spring never flushes. */
  void trackIndependent(String name, EntityManagerFactory factory) {
    SessionFactoryImplementor hibernate = findHibernate(factory);
    if (hibernate != null && !factories.containsKey(hibernate)) {
      registerFactory(hibernate, new Factory(name, factory, Mode.INDEPENDENT));
    }
  }

  /** A routing factory can stop being independent, and Hibernate rejects a second listener. */
  private void registerFactory(SessionFactoryImplementor hibernate, Factory factory) {
    HibernateEvents.checkPresent(HibernateEvents.listInstalled());
    if (factories.put(hibernate, factory) == null) {
      addListeners(hibernate, true);
      addListeners(hibernate, false);
    }
  }

  private void addListeners(SessionFactoryImplementor factory, boolean forWrites) {
    MethodInterceptor listener = call -> {
      if (call.getMethod().getDeclaringClass() == Object.class) {
        return toString();
      }
      Object event = call.getArguments()[0];
      if (GET_SESSION.get(event.getClass()).invoke(event) instanceof SessionImplementor session) {
        handleEvent(factories.get(factory), session, event, forWrites);
      }
      return null;
    };
    ServiceRegistry services = factory.getServiceRegistry();
    Map<String, String> names = forWrites ? HibernateEvents.WRITES : HibernateEvents.READS;
    for (EventType<?> event : EventType.values()) {
      if (names.containsKey(event.eventName())) {
        appendListener(services.requireService(EventListenerRegistry.class), event, listener);
      }
    }
  }

  private Mode readMode(ServiceRegistry services) {
    if (!services.requireService(TransactionCoordinatorBuilder.class).isJta()) {
      return Mode.RESOURCE_LOCAL;
    }
    return services.requireService(JtaPlatform.class).retrieveUserTransaction() == jta
        ? Mode.JTA
        : Mode.UNSUPPORTED;
  }

  @SuppressWarnings("unchecked") // Hibernate 6 returns a raw class.
  private static <T> void appendListener(
      EventListenerRegistry registry, EventType<T> event, MethodInterceptor listener) {
    Class<T> type = event.baseListenerInterface();
    registry.getEventListenerGroup(event).appendListener(ProxyFactory.getProxy(type, listener));
  }

  private void handleEvent(
      Factory factory, SessionImplementor session, Object event, boolean isWrite) {
    int status = jta.getStatus();
    // A rollback to a savepoint can make a marked transaction active again.
    if (status != Status.STATUS_ACTIVE && status != Status.STATUS_MARKED_ROLLBACK
        || managed.contains(session.getTransactionCoordinator())) {
      return;
    }
    if (factory.mode() != Mode.INDEPENDENT || isWrite && !session.isTransactionInProgress()) {
      current().add(factory, session);
    } else if (!session.isTransactionInProgress()) {
      loadedEntities().watch(session);
    } else if (event instanceof MergeEvent merge) {
      loadedEntities().noteSaved(merge.getEntity());
    }
  }

  private LoadedEntities loadedEntities() {
    LoadedEntities entities = (LoadedEntities) jta.getResource(LoadedEntities.class);
    if (entities == null) {
      entities = new LoadedEntities(policy);
      jta.putResource(LoadedEntities.class, entities);
      jta.registerInterposedSynchronization(entities);
    }
    return entities;
  }

  /** Returns the sessions of the thread's transaction. */
  TrackedSessions current() {
    TrackedSessions sessions = (TrackedSessions) jta.getResource(this);
    if (sessions == null) {
      sessions = new TrackedSessions(jta);
      jta.putResource(this, sessions);
    }
    return sessions;
  }
}
