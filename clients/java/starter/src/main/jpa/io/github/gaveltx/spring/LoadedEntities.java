package io.github.gaveltx.spring;

import jakarta.transaction.Synchronization;
import java.util.Arrays;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.Set;
import org.hibernate.FlushMode;
import org.hibernate.SessionEventListener;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.springframework.dao.InvalidDataAccessApiUsageException;

/**
 * Finds lost changes of the entities that one transaction has loaded through independent factories.
 * Nothing flushes their sessions. A dirty session proves no loss, because the factory's own
 * transaction manager saves an entity in a second session. Each entity is therefore checked.
 */
final class LoadedEntities implements Synchronization {
  private final Set<SessionImplementor> sessions = newIdentitySet();
  private final Set<Object> changed = newIdentitySet();
  private final Set<Object> saved = newIdentitySet();

  private static <T> Set<T> newIdentitySet() {
    return Collections.newSetFromMap(new IdentityHashMap<>());
  }

  synchronized void watch(SessionImplementor session) {
    if (sessions.add(session)) {
      session.addEventListeners(new SessionEventListener() {
        private static final long serialVersionUID = 1;

        @Override
        public void end() {
          collectChanges(session);
        }
      });
    }
  }

  synchronized void noteSaved(Object entity) {
    if (changed.contains(entity) || sessions.stream()
        .anyMatch(session -> session.getPersistenceContextInternal().isEntryFor(entity))) {
      saved.add(entity);
    }
  }

  private synchronized void collectChanges(SessionImplementor session) {
    if (!sessions.remove(session) || !session.isOpen()
        || session.getHibernateFlushMode() == FlushMode.MANUAL) {
      return;
    }
    for (var loaded : session.getPersistenceContextInternal().reentrantSafeEntityEntries()) {
      if (hasChanged(loaded.getKey(), loaded.getValue(), session)) {
        changed.add(loaded.getKey());
      }
    }
  }

  private static boolean hasChanged(Object entity, EntityEntry entry, SessionImplementor session) {
    if (!entry.isModifiableEntity() || entry.getLoadedState() == null) {
      return false;
    }
    Object[] values = entry.getPersister().getValues(entity);
    return entry.getPersister().findDirty(values, entry.getLoadedState(), entity, session) != null
        || Arrays.stream(values).anyMatch(
            value -> value instanceof PersistentCollection<?> elements && elements.isDirty());
  }

  @Override
  public synchronized void beforeCompletion() {
    sessions.stream().toList().forEach(this::collectChanges);
    changed.removeAll(saved);
    if (!changed.isEmpty()) {
      throw new InvalidDataAccessApiUsageException("an entity of "
          + changed.iterator().next().getClass() + " has changes that this transaction cannot "
          + "commit: write to an independent factory through its own transaction manager, or "
          + "detach the entity");
    }
  }

  /** A session can outlive the transaction, and Hibernate cannot remove a listener. */
  @Override
  public synchronized void afterCompletion(int status) {
    sessions.clear();
    changed.clear();
    saved.clear();
  }
}
