package io.github.gaveltx.spring;

import io.github.gaveltx.CommittedException;
import io.github.gaveltx.ExtendedOptions;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.GlobalLevel;
import io.github.gaveltx.HeuristicException;
import io.github.gaveltx.InDoubtException;
import io.github.gaveltx.Options;
import io.github.gaveltx.Part;
import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.jta.JtaTransaction;
import java.sql.SQLException;
import java.time.Duration;
import org.springframework.transaction.CannotCreateTransactionException;
import org.springframework.transaction.HeuristicCompletionException;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.InvalidTimeoutException;
import org.springframework.transaction.SavepointManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.interceptor.TransactionAttribute;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.transaction.support.SmartTransactionObject;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionSynchronizationUtils;
import org.springframework.transaction.support.TransactionTemplate;

/** Connects Spring's rules of propagation and synchronization to a {@link Scope}. */
final class Workflow extends AbstractPlatformTransactionManager {
  private static final long serialVersionUID = 1;
  private static final String LABEL = "gavel.global-isolation=";

  private final transient Gavel gavel;
  private final transient GavelJta jta;
  private final transient Sessions.Provider orm;
  private final transient ExtendedOptions defaults;
  private final transient DataSources sources;
  private final boolean defersTimeout;

  Workflow(Gavel gavel, GavelJta jta, Sessions.Provider orm, ExtendedOptions defaults,
      DataSources sources, boolean defersTimeout) {
    this.gavel = gavel;
    this.jta = jta;
    this.orm = orm;
    this.defaults = defaults;
    this.sources = sources;
    this.defersTimeout = defersTimeout;
    setNestedTransactionAllowed(true);
  }

  /** Returns the scope of the thread's transaction, which JTA may have begun, or null. */
  private Scope currentScope() {
    if (jta.getTransaction() == null) {
      return null;
    }
    return jta.getResource(this) instanceof Scope scope ? scope : attachScope(orm.newSessions());
  }

  private Scope attachScope(Sessions sessions) {
    Scope scope = new Scope(jta, sessions);
    jta.putResource(this, scope);
    return scope;
  }

  static Scope scope(DefaultTransactionStatus status) {
    return ((Handle) status.getTransaction()).scope;
  }

  @Override
  protected Object doGetTransaction() {
    Handle handle = new Handle();
    handle.scope = currentScope();
    return handle;
  }

  @Override
  protected boolean isExistingTransaction(Object handle) {
    return ((Handle) handle).scope != null;
  }

  @Override
  protected void doBegin(Object handle, TransactionDefinition definition) {
    Sessions sessions = orm.newSessions();
    try {
      if (definition instanceof PartDefinition request) {
        jta.bind(gavel.begin(defaults, request.part()));
        jta.putResource(Part.class, request.part());
      } else if (definition instanceof OptionsTemplate template) {
        ExtendedOptions options = template.options;
        jta.begin(options.globalLevel() == GlobalLevel.DEFAULT
            ? options.withGlobalLevel(defaults.globalLevel())
            : options);
        jta.putResource(Options.class, options.base());
      } else {
        jta.begin(readOptions(definition));
      }
    } catch (CommittedException e) {
      throw new KeyHasCommitted(e);
    } catch (HeuristicException e) { // This and the next are outcomes of the key's transaction.
      throw new HeuristicCompletionException(HeuristicCompletionException.STATE_MIXED, e);
    } catch (InDoubtException e) {
      throw new HeuristicCompletionException(HeuristicCompletionException.STATE_UNKNOWN, e);
    } catch (SQLException e) {
      throw new CannotCreateTransactionException(e.getMessage(), e);
    }
    Scope scope = attachScope(sessions);
    scope.reserveCommit();
    ((Handle) handle).scope = scope;
  }

  /** Completes the start of a method, once Spring accepts synchronizations. */
  void enterMethod(DefaultTransactionStatus status) {
    if (status.hasTransaction() && !status.isNewTransaction()) {
      scope(status).noteInnerMethod(status);
    }
    if (!status.isNewSynchronization() || !status.hasTransaction()) {
      return;
    }
    if (!status.isNewTransaction()) {
      TransactionSynchronizationManager.registerSynchronization(new DeferredHooks(jta));
    }
    try {
      OtherManagers.register(jta, sources.resourceBeans);
      scope(status).sessions.joinExisting();
    } catch (RuntimeException | Error e) {
      rollback(status);
      throw e;
    }
  }

  /**
   * Flushes after a method that would have committed without the filter. By the time the filter
   * commits, the application may have cleared a routing key.
   */
  void leaveMethod(DefaultTransactionStatus status) {
    if (!status.hasTransaction() || scope(status).calledMethod != status || status.isCompleted()
        || status.isReadOnly() || status.isRollbackOnly()) {
      return;
    }
    try {
      scope(status).sessions.flush();
      scope(status).sessions.recordRoutes();
    } catch (RuntimeException | Error e) {
      rollback(status);
      throw e;
    }
  }

  private ExtendedOptions readOptions(TransactionDefinition definition) {
    Options.Isolation isolation = switch (definition.getIsolationLevel()) {
      case TransactionDefinition.ISOLATION_DEFAULT -> Options.Isolation.DEFAULT;
      case TransactionDefinition.ISOLATION_SERIALIZABLE -> Options.Isolation.SERIALIZABLE;
      case TransactionDefinition.ISOLATION_REPEATABLE_READ -> Options.Isolation.REPEATABLE_READ;
      default -> Options.Isolation.READ_COMMITTED; // PostgreSQL has nothing weaker.
    };
    var options = defaults.withGlobalLevel(readLabel(definition, defaults.globalLevel()))
        .withIsolation(isolation).withReadOnly(definition.isReadOnly());
    int seconds = definition.getTimeout();
    if (seconds == TransactionDefinition.TIMEOUT_DEFAULT) {
      return defersTimeout ? options.withDeferredTimeout(options.base().timeout()) : options;
    }
    try {
      return options.withTimeout(Duration.ofSeconds(seconds));
    } catch (IllegalArgumentException e) {
      throw new InvalidTimeoutException(e.getMessage(), seconds);
    }
  }

  /** A misspelled label is an error, because it would leave the default on. */
  private static GlobalLevel readLabel(TransactionDefinition definition, GlobalLevel fallback) {
    if (definition instanceof TransactionAttribute attribute) {
      for (String label : attribute.getLabels()) {
        if (label.startsWith(LABEL)) {
          return GlobalLevel.parse(label.substring(LABEL.length()));
        } else if (label.startsWith("gavel.")) {
          throw new IllegalArgumentException(
              "a label of gavel must be " + LABEL + "LEVEL (got " + label + ")");
        }
      }
    }
    return fallback;
  }

  /** Refuses a method whose work the enclosing transaction cannot commit as the method asks. */
  void checkParticipation(TransactionDefinition definition) {
    JtaTransaction outer = jta.getTransaction();
    int propagation = definition.getPropagationBehavior();
    if (outer == null || propagation == TransactionDefinition.PROPAGATION_REQUIRES_NEW
        || propagation == TransactionDefinition.PROPAGATION_NOT_SUPPORTED) {
      return;
    }
    if (!definition.isReadOnly() && propagation != TransactionDefinition.PROPAGATION_SUPPORTS) {
      OtherManagers.checkNoneSuspended(jta);
    }
    if (definition instanceof OptionsTemplate) {
      throw new IllegalTransactionStateException("the options of execute cannot apply to this "
          + "thread's open transaction: call execute outside @Transactional");
    }
    if (definition.getIsolationLevel() > TransactionDefinition.ISOLATION_READ_COMMITTED
        && jta.getResource(Options.class) instanceof Options options
        && readOptions(definition).base().isolation().compareTo(options.isolation()) > 0) {
      throw new IllegalTransactionStateException("a method cannot raise the isolation level within "
          + "execute: set the level with Options.withIsolation");
    }
    // A method that only stores entities would return without a statement, and without an error.
    if (outer.unwrap().hasFailed()
        && !TransactionSynchronizationManager.isSynchronizationActive()) {
      throw new IllegalTransactionStateException("this thread's JTA transaction has timed out or "
          + "failed: end every UserTransaction with commit or rollback");
    }
    // Spring ignores the level of an inner method. Behind the filter, every method is an inner one.
    if (definition.getIsolationLevel() > TransactionDefinition.ISOLATION_READ_COMMITTED
        && jta.getResource(Part.class) != null) {
      throw new IllegalTransactionStateException("a method cannot set the isolation level in its "
          + "caller's transaction: set the level on the pool instead");
    }
    GlobalLevel wanted = readLabel(definition, GlobalLevel.NONE);
    GlobalLevel level = outer.unwrap().globalLevel();
    // Under a snapshot, a lock does not protect data as it does at read committed.
    if (wanted.compareTo(level) > 0
        || wanted == GlobalLevel.READ_COMMITTED && level != wanted) {
      throw new IllegalTransactionStateException("the enclosing transaction lacks global isolation "
          + wanted + ": give the label to the outermost method, or set gavel.global-isolation");
    }
  }

  @Override
  protected Object doSuspend(Object handle) {
    Scope scope = ((Handle) handle).scope;
    ((Handle) handle).scope = null;
    jta.suspend();
    return scope;
  }

  @Override
  protected void doResume(Object handle, Object suspended) {
    ((Scope) suspended).resume();
  }

  @Override
  protected void doCommit(DefaultTransactionStatus status) {
    scope(status).commit();
  }

  @Override
  protected void doRollback(DefaultTransactionStatus status) {
    scope(status).rollBack();
  }

  @Override
  protected void doSetRollbackOnly(DefaultTransactionStatus status) {
    scope(status).transaction.setRollbackOnly();
  }

  @Override
  protected void doCleanupAfterCompletion(Object handle) {
    // Spring does not roll back after a TransactionException of a hook before commit.
    ((Handle) handle).scope.rollBack();
  }

  /** Asks for the transaction of a calling service. */
  record PartDefinition(Part part) implements TransactionDefinition {
    @Override
    public int getPropagationBehavior() {
      return PROPAGATION_REQUIRES_NEW;
    }
  }

  /** Asks for a transaction with the client's options. A template is its own definition. */
  static final class OptionsTemplate extends TransactionTemplate {
    private static final long serialVersionUID = 1;

    private final transient ExtendedOptions options;

    OptionsTemplate(GavelTransactionManager manager, ExtendedOptions options) {
      super(manager);
      this.options = options;
      setReadOnly(options.base().readOnly());
    }
  }

  /** Skips the work of an {@link OptionsTemplate}. */
  static final class KeyHasCommitted extends CannotCreateTransactionException {
    private static final long serialVersionUID = 1;

    KeyHasCommitted(CommittedException cause) {
      super(cause.getMessage(), cause);
    }
  }

  /** What Spring holds for each method. Several can be in one transaction. */
  private static final class Handle implements SmartTransactionObject, SavepointManager {
    Scope scope;

    @Override
    public boolean isRollbackOnly() {
      return scope != null && scope.transaction.isMarkedRollbackOnly();
    }

    @Override
    public void flush() {
      scope.sessions.flush();
      TransactionSynchronizationUtils.triggerFlush();
    }

    @Override
    public Object createSavepoint() {
      return scope.createSavepoint();
    }

    @Override
    public void rollbackToSavepoint(Object savepoint) {
      scope.rollBackTo(savepoint);
    }

    @Override
    public void releaseSavepoint(Object savepoint) {
      scope.release(savepoint);
    }
  }
}
