package io.github.gaveltx.spring;

import java.util.List;
import java.util.Map;
import org.hibernate.Session;
import org.hibernate.Version;
import org.hibernate.event.spi.EventType;
import org.springframework.util.ClassUtils;

/**
 * The names of Hibernate's events that {@link SessionTracker} needs. No API promises these strings.
 * After a rename, the tracker would miss a session, and its changes would be lost without an error.
 *
 * <p>Each name maps to a method of Session that fires the event. A version without that method does
 * not need the event, so Hibernate 7 is accepted without save, update and save-update.
 */
final class HibernateEvents {
  /** The events that store or remove an entity. */
  static final Map<String, String> WRITES = Map.of("create", "persist", "merge", "merge",
      "delete", "remove", "replicate", "replicate", "save", "save", "update", "update",
      "save-update", "saveOrUpdate");
  /** The other events that give a session an entity. */
  static final Map<String, String> READS =
      Map.of("load", "find", "post-load", "find", "lock", "lock");

  private HibernateEvents() {}

  static List<String> listInstalled() {
    return EventType.values().stream().map(event -> event.eventName()).toList();
  }

  /** Refuses a version of Hibernate that lacks an event. */
  static void checkPresent(List<String> installed) {
    for (Map<String, String> events : List.of(WRITES, READS)) {
      events.forEach((event, method) -> {
        if (!installed.contains(event)
            && ClassUtils.hasAtLeastOneMethodWithName(Session.class, method)) {
          throw new IllegalStateException("Hibernate " + Version.getVersionString()
              + " has no event \"" + event + "\", so gavel could miss changes of entities: "
              + "upgrade gavel, or use an earlier Hibernate");
        }
      });
    }
  }
}
