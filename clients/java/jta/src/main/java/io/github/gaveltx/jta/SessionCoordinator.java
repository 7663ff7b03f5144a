package io.github.gaveltx.jta;

import java.lang.StackWalker.StackFrame;
import java.sql.SQLException;
import org.hibernate.SessionEventListener;
import org.hibernate.engine.spi.SharedSessionContractImplementor;
import org.hibernate.resource.jdbc.spi.JdbcSessionContext;
import org.hibernate.resource.transaction.backend.jta.internal.JtaTransactionCoordinatorBuilderImpl;
import org.hibernate.resource.transaction.backend.jta.internal.JtaTransactionCoordinatorImpl;
import org.hibernate.resource.transaction.spi.TransactionCoordinator;
import org.hibernate.resource.transaction.spi.TransactionCoordinatorBuilder;
import org.hibernate.resource.transaction.spi.TransactionCoordinatorOwner;
import org.hibernate.resource.transaction.spi.TransactionStatus;

/**
 * Reports the begin and commit of a Hibernate session to its {@link SessionTransactions}.
 *
 * <p>Within a JTA transaction, Hibernate ignores both calls, and fires no event for them. This
 * class therefore extends two classes that Hibernate calls internal. The only trace of a begin is
 * that TransactionImpl asks for the builder. Hibernate 7's beginTransaction only asks for the
 * status.
 */
final class SessionCoordinator extends JtaTransactionCoordinatorImpl {
  private static final String TRANSACTION =
      "org.hibernate.engine.transaction.internal.TransactionImpl";
  private static final String SESSION = "org.hibernate.internal.AbstractSharedSessionContract";
  /** Bounds the search for a transaction manager above the begin. */
  private static final int MAX_FRAMES = 24;

  private final SessionTransactions transactions = new SessionTransactions();
  private final SharedSessionContractImplementor session;

  /** The value for Hibernate's setting {@code hibernate.transaction.coordinator_class}. */
  static final class Builder extends JtaTransactionCoordinatorBuilderImpl {
    private static final long serialVersionUID = 1;

    private final GavelJtaPlatform platform;
    /** It is null unless this version of Hibernate needs its own coordinator. */
    private volatile LinkageError incompatibility;

    Builder(GavelJtaPlatform platform) {
      this.platform = platform;
    }

    /** Reports whether a value of the setting chooses Hibernate's own coordinator for JTA. */
    static boolean canReplace(Object setting) {
      Class<?> standard = JtaTransactionCoordinatorBuilderImpl.class;
      return setting == standard || SHORT_NAME.equals(setting)
          || standard.getName().equals(setting);
    }

    @Override
    public TransactionCoordinator buildTransactionCoordinator(
        TransactionCoordinatorOwner owner, Options options) {
      try {
        // While the factory is starting, the owner is not a session.
        if (incompatibility == null
            && owner.getJdbcSessionOwner() instanceof SharedSessionContractImplementor session) {
          var listeners = session.getEventListenerManager();
          var coordinator = new SessionCoordinator(
              this, owner, options.shouldAutoJoinTransaction(), session,
              session.getJdbcSessionContext());
          listeners.addListener(new Borrowing(coordinator.transactions));
          return coordinator;
        }
      } catch (LinkageError e) { // Before Hibernate 6.2, JdbcSessionContext lacks two methods.
        incompatibility = e;
      }
      return super.buildTransactionCoordinator(owner, options);
    }

    /** A session's begin asks this only within a JTA transaction. */
    @Override
    public boolean isJta() {
      if (incompatibility != null && isCalledBy(TRANSACTION, "begin") && !isInSpringManager()) {
        throw new IllegalStateException("gavel cannot follow a Session's own transaction within a "
            + "JTA transaction in this version of Hibernate: use Hibernate 6.2 to 7.4, or remove "
            + "the Session's begin and commit", incompatibility);
      }
      return true;
    }
  }

  private SessionCoordinator(Builder builder, TransactionCoordinatorOwner owner, boolean joins,
      SharedSessionContractImplementor session, JdbcSessionContext context) {
    super(builder, owner, joins, builder.platform, context.isPreferUserTransaction(),
        context.isJtaTrackByThread());
    this.session = session;
  }

  @Override
  public TransactionCoordinatorBuilder getTransactionCoordinatorBuilder() {
    // Hibernate 7 also asks three times while a session closes. A stack walk is too slow for that.
    if (!session.isClosed() && isCalledBy(TRANSACTION, "begin")) {
      noteBegin();
    }
    return super.getTransactionCoordinatorBuilder();
  }

  private void noteBegin() {
    if (!isInSpringManager()) {
      transactions.begin();
    }
  }

  private static boolean isCalledBy(String type, String method) {
    return StackWalker.getInstance().walk(frames -> frames.limit(6)
        .anyMatch(frame -> frame.getClassName().equals(type) && isCall(frame, method)));
  }

  /** REQUIRED of a JpaTransactionManager joins, as it does without gavel. */
  private static boolean isInSpringManager() {
    return StackWalker.getInstance().walk(frames -> frames.limit(MAX_FRAMES).anyMatch(frame ->
        frame.getClassName().startsWith("org.springframework.orm.") && isCall(frame, "doBegin")));
  }

  private static boolean isCall(StackFrame frame, String method) {
    return frame.getMethodName().equals(method);
  }

  @Override
  public TransactionDriver getTransactionDriverControl() {
    return new Driver(super.getTransactionDriverControl());
  }

  @Override
  public void beforeCompletion() {
    transactions.reopenLast();
    super.beforeCompletion();
  }

  @Override
  public void afterCompletion(boolean successful, boolean delayed) {
    transactions.reset();
    super.afterCompletion(successful, delayed);
  }

  private final class Driver implements TransactionDriver {
    private final TransactionDriver target;

    Driver(TransactionDriver target) {
      this.target = target;
    }

    @Override
    public void begin() {
      target.begin();
    }

    @Override
    public void commit() {
      try {
        transactions.commit(getTransactionCoordinatorOwner()::flushBeforeTransactionCompletion);
      } catch (SQLException e) {
        throw convertError(e);
      }
      target.commit();
    }

    @Override
    public void rollback() {
      try {
        transactions.rollBack();
      } catch (SQLException e) {
        throw convertError(e);
      } finally {
        target.rollback();
      }
    }

    private RuntimeException convertError(SQLException error) {
      return session.getJdbcServices().getSqlExceptionHelper()
          .convert(error, "could not end the session's transaction");
    }

    @Override
    public TransactionStatus getStatus() {
      TransactionStatus status = target.getStatus();
      if (status == TransactionStatus.ACTIVE && !transactions.isOpen() && !session.isClosed()
          && isCalledBy(SESSION, "beginTransaction")) {
        noteBegin();
      }
      return status;
    }

    @Override
    public void markRollbackOnly() {
      target.markRollbackOnly();
    }
  }

  /** Behind a lazy proxy, the session borrows its connection when it prepares a statement. */
  @SuppressWarnings("serial")
  private record Borrowing(SessionTransactions transactions) implements SessionEventListener {
    @Override
    public void jdbcConnectionAcquisitionStart() {
      SessionTransactions.setBorrower(transactions);
    }

    @Override
    public void jdbcConnectionAcquisitionEnd() {
      SessionTransactions.setBorrower(null);
    }

    @Override
    public void jdbcPrepareStatementStart() {
      SessionTransactions.setBorrower(transactions);
    }

    @Override
    public void jdbcPrepareStatementEnd() {
      SessionTransactions.setBorrower(null);
    }
  }
}
