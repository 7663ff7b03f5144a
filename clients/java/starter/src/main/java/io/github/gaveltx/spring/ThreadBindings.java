package io.github.gaveltx.spring;

import java.lang.reflect.Field;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BiConsumer;
import org.springframework.core.SpringVersion;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Lets a listener veto the resources that Spring binds to a thread. Spring has no such hook, and a
 * check at the commit would follow the statements that have committed alone.
 *
 * <p>It uses one private name: the field {@code resources} of TransactionSynchronizationManager.
 * The constructor tries it.
 */
final class ThreadBindings {
  private static final String UNSUPPORTED = "gavel cannot watch the connections of Spring "
      + SpringVersion.getVersion() + ": update gavel";

  private final ThreadLocal<Map<Object, Object>> resources;

  @SuppressWarnings("unchecked")
  ThreadBindings() {
    AtomicBoolean isNotified = new AtomicBoolean();
    try {
      Field field = TransactionSynchronizationManager.class.getDeclaredField("resources");
      field.setAccessible(true);
      resources = (ThreadLocal<Map<Object, Object>>) field.get(null);
      Map<Object, Object> original = resources.get();
      watch(this, (key, value) -> isNotified.set(true));
      resources.set(original);
    } catch (ReflectiveOperationException | RuntimeException e) {
      throw new IllegalStateException(UNSUPPORTED, e);
    }
    if (!isNotified.get()) {
      throw new IllegalStateException(UNSUPPORTED);
    }
  }

  /** Calls the listener before each binding, unless an outer owner already watches this thread. */
  @SuppressWarnings("serial")
  void watch(Object owner, BiConsumer<Object, Object> listener) {
    if (TransactionSynchronizationManager.hasResource(this)) {
      return;
    }
    resources.set(new HashMap<Object, Object>(TransactionSynchronizationManager.getResourceMap()) {
      @Override
      public Object put(Object key, Object value) {
        listener.accept(key, value);
        return super.put(key, value);
      }
    });
    TransactionSynchronizationManager.bindResource(this, owner); // Spring discards an empty map.
  }

  /** Ends the watch if this owner has started it. */
  void unwatch(Object owner) {
    if (TransactionSynchronizationManager.getResource(this) == owner) {
      resources.set(new HashMap<>(resources.get()));
      TransactionSynchronizationManager.unbindResource(this);
    }
  }
}
