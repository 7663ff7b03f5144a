package io.github.gaveltx.spring;

import io.github.gaveltx.jta.GavelJta;
import jakarta.persistence.EntityManager;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.util.function.Supplier;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.hibernate.SessionEventListener;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.resource.transaction.backend.jta.internal.JtaTransactionCoordinatorImpl;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.aop.support.AopUtils;
import org.springframework.orm.jpa.AbstractEntityManagerFactoryBean;
import org.springframework.orm.jpa.EntityManagerFactoryInfo;
import org.springframework.orm.jpa.JpaDialect;
import org.springframework.orm.jpa.vendor.HibernateJpaDialect;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.ResourceTransactionDefinition;
import org.springframework.util.ReflectionUtils;

/**
 * Suspends gavel's transaction for REQUIRES_NEW of a JpaTransactionManager. Only the dialect of the
 * factory sees that propagation. In JTA mode, Hibernate would silently join the open transaction.
 */
record DialectInterceptor(Supplier<GavelJta> jta, Supplier<SessionTracker> tracker)
    implements MethodInterceptor {
  /** Returns the factory bean of a bean, also if the application has initialized it, or null. */
  static AbstractEntityManagerFactoryBean findFactory(Object bean) {
    if (bean instanceof EntityManagerFactoryInfo && Proxy.isProxyClass(bean.getClass())) {
      Object handler = Proxy.getInvocationHandler(bean);
      Field field = ReflectionUtils.findField(
          handler.getClass(), null, AbstractEntityManagerFactoryBean.class);
      return field != null && field.trySetAccessible()
          ? findFactory(ReflectionUtils.getField(field, handler))
          : null;
    }
    return bean instanceof AbstractEntityManagerFactoryBean factory ? factory : null;
  }

  void addTo(AbstractEntityManagerFactoryBean factory) {
    if (factory.getJpaDialect() instanceof HibernateJpaDialect dialect
        && !AopUtils.isAopProxy(dialect)) {
      ProxyFactory proxy = new ProxyFactory(dialect);
      proxy.setProxyTargetClass(!Modifier.isFinal(dialect.getClass().getModifiers()));
      proxy.addAdvice(this);
      factory.setJpaDialect((JpaDialect) proxy.getProxy());
    }
  }

  @Override
  public Object invoke(MethodInvocation call) throws Throwable {
    if (call.getMethod().getName().equals("beginTransaction")
        && call.getArguments()[1] instanceof ResourceTransactionDefinition definition
        && definition.getPropagationBehavior() == TransactionDefinition.PROPAGATION_REQUIRES_NEW
        && jta.get().getTransaction() != null) {
      if (!definition.isLocalResource()) {
        throw new IllegalTransactionStateException("REQUIRES_NEW would share its EntityManager "
            + "with the open transaction: use gavel's transaction manager");
      }
      var session = ((EntityManager) call.getArguments()[0]).unwrap(SessionImplementor.class);
      if (session.getTransactionCoordinator() instanceof JtaTransactionCoordinatorImpl
          || OtherManagers.findSuspended(jta.get()) == null) {
        suspendUntilClose(session);
      } else {
        separateSession(session);
      }
    }
    return call.proceed();
  }

  /** The manager closes its session after the outcome, and after a failed begin. */
  @SuppressWarnings("serial")
  private static void runAtClose(SessionImplementor session, Runnable work) {
    session.addEventListeners(new SessionEventListener() {
      @Override
      public void end() {
        work.run();
      }
    });
  }

  /** Leaves the other databases in gavel's transaction, where they cannot commit alone. */
  private void separateSession(SessionImplementor session) {
    var coordinator = session.getTransactionCoordinator();
    tracker.get().managed.add(coordinator);
    runAtClose(session, () -> tracker.get().managed.remove(coordinator));
    // A connection that Hibernate took after the begin would join.
    session.getJdbcCoordinator().getLogicalConnection().getPhysicalConnection();
  }

  private void suspendUntilClose(SessionImplementor session) {
    runAtClose(session, new Suspension(jta.get())::resume);
    // The session has joined when it was opened, and Hibernate has no public way to leave.
    if (session.getTransactionCoordinator() instanceof JtaTransactionCoordinatorImpl joined) {
      joined.afterCompletion(false, false);
    }
  }
}
