package io.github.gaveltx.spring;

import io.github.gaveltx.Part;
import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.jta.GavelJtaPlatform;
import io.github.gaveltx.spring.JpaFactories.Factory;
import jakarta.persistence.EntityManagerFactory;
import jakarta.transaction.Status;
import java.lang.reflect.Method;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.aopalliance.intercept.MethodInterceptor;
import org.hibernate.SessionFactory;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.transaction.jta.platform.spi.JtaPlatform;
import org.hibernate.event.service.spi.EventListenerRegistry;
import org.hibernate.event.spi.EventType;
import org.hibernate.event.spi.MergeEvent;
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

  private final GavelJta jta;
  private final Map<SessionFactory, Factory> factories = new ConcurrentHashMap<>();

  SessionTracker(GavelJta jta) {
    this.jta = jta;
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

  /** Returns what the application must change, or null if the factory is in gavel's JTA mode. */
  String findCure(EntityManagerFactory factory) {
    SessionFactoryImplementor hibernate = findHibernate(factory);
    if (hibernate == null) {
      return "use Hibernate";
    }
    Factory known = factories.get(hibernate);
    if (known != null && !known.isIndependent()) {
      return null;
    }
    ServiceRegistry services = hibernate.getServiceRegistry();
    if (!services.requireService(TransactionCoordinatorBuilder.class).isJta()) {
      return "call setJtaDataSource before the factory is initialized";
    }
    return services.requireService(JtaPlatform.class).retrieveUserTransaction() == jta
        ? null
        : "remove its other JTA platform";
  }

  /**
   * The first call adds the listeners. Of an independent factory, they track the changes outside
   * its own transactions, which Spring never flushes. A routing factory can stop being independent.
   */
  void track(Factory factory) {
    SessionFactoryImplementor hibernate = findHibernate(factory.bean());
    if (hibernate == null) {
      return;
    }
    Factory known = factories.get(hibernate);
    if (known == null || known.isIndependent() && !factory.isIndependent()) {
      HibernateEvents.checkPresent(HibernateEvents.listInstalled());
      // Other threads must not find the factory before it has its listeners.
      factories.compute(hibernate, (key, earlier) -> {
        if (earlier == null) { // Hibernate rejects a second listener.
          addListeners(hibernate, factory, true);
          addListeners(hibernate, factory, false);
        }
        return factory;
      });
    }
  }

  private void addListeners(SessionFactoryImplementor factory, Factory first, boolean forWrites) {
    MethodInterceptor listener = call -> {
      if (call.getMethod().getDeclaringClass() == Object.class) {
        return toString();
      }
      Object event = call.getArguments()[0];
      if (GET_SESSION.get(event.getClass()).invoke(event) instanceof SessionImplementor session) {
        handleEvent(factories.getOrDefault(factory, first), session, event, forWrites);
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
    if (status != Status.STATUS_ACTIVE && status != Status.STATUS_MARKED_ROLLBACK) {
      return;
    }
    if (!factory.isIndependent() || isWrite && !session.isTransactionInProgress()) {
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
      entities = new LoadedEntities();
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
