package io.github.gaveltx.spring;

import io.github.gaveltx.Gavel;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.Timer;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.context.annotation.Bean;

/** Counts and times the outcomes in the application's registry of Micrometer. */
@ConditionalOnClass(name = "io.micrometer.core.instrument.MeterRegistry")
final class OutcomeMetrics {
  /** It runs late, because the application's own Gavel bean may depend on the registry. */
  @Bean
  static SmartInitializingSingleton gavelMetrics(
      ObjectProvider<Gavel> gavel, ObjectProvider<MeterRegistry> registries) {
    return () -> registries.ifUnique(registry -> bindTimers(gavel.getObject(), registry));
  }

  /** Each timer exists from the start, so an alert notices its first increase. */
  private static void bindTimers(Gavel gavel, MeterRegistry registry) {
    Map<String, Timer> timers = new HashMap<>();
    for (String outcome : List.of("committed", "rolled_back", "unknown", "heuristic")) {
      timers.put(outcome, Timer.builder("gavel.client.transactions").tag("outcome", outcome)
          .description("Transactions, from their begin to their outcome").register(registry));
    }
    gavel.addOutcomeListener((outcome, duration) -> timers.get(outcome).record(duration));
  }
}
