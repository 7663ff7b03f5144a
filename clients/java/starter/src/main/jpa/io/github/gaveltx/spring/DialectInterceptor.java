package io.github.gaveltx.spring;

import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.jta.JtaTransaction;
import jakarta.persistence.EntityManager;
import jakarta.transaction.InvalidTransactionException;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.util.function.Supplier;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.apache.commons.logging.LogFactory;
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
 * factory sees that propagation. Otherwise Hibernate would silently join the open transaction.
 */
record DialectInterceptor(Supplier<GavelJta> jta) implements MethodInterceptor {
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
      suspendUntilClose(((EntityManager) call.getArguments()[0]).unwrap(SessionImplementor.class));
    }
    return call.proceed();
  }

  /** The manager closes its session after the outcome, and after a failed begin. */
  @SuppressWarnings("serial")
  private void suspendUntilClose(SessionImplementor session) {
    JtaTransaction suspended = jta.get().suspend();
    session.addEventListeners(new SessionEventListener() {
      private boolean hasEnded;

      @Override
      public void end() {
        if (!hasEnded) {
          hasEnded = true;
          resume(suspended);
        }
      }
    });
    // The session has joined when it was opened, and Hibernate has no public way to leave.
    if (session.getTransactionCoordinator() instanceof JtaTransactionCoordinatorImpl joined) {
      joined.afterCompletion(false, false);
    }
  }

  private void resume(JtaTransaction suspended) {
    // Spring only logs an error here, and the outer method would go on in the wrong transaction.
    if (jta.get().suspend() != null) {
      LogFactory.getLog(getClass()).error("REQUIRES_NEW has left its transaction open");
      suspended.setRollbackOnly();
    }
    try {
      jta.get().resume(suspended);
    } catch (InvalidTransactionException e) {
      throw new IllegalTransactionStateException(e.getMessage(), e);
    }
  }
}
