package io.github.gaveltx.spring;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;
import org.hibernate.Version;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** Runs with Hibernate 6, which has all events. */
class HibernateEventsTest {
  static Stream<String> listNames() {
    return Stream.of(HibernateEvents.WRITES, HibernateEvents.READS)
        .flatMap(events -> events.keySet().stream());
  }

  @ParameterizedTest
  @MethodSource("listNames")
  void versionWithoutAnEventIsRefused(String name) {
    List<String> installed = new ArrayList<>(HibernateEvents.listInstalled());
    HibernateEvents.checkPresent(installed);
    assertTrue(installed.remove(name));
    String message = assertThrows(IllegalStateException.class,
        () -> HibernateEvents.checkPresent(installed)).getMessage();
    String start = "Hibernate " + Version.getVersionString() + " has no event \"" + name + '"';
    assertTrue(message.startsWith(start), message);
  }
}
