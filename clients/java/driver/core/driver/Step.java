package driver;

import com.fasterxml.jackson.databind.JsonNode;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;

/** One step of a program. */
public record Step(JsonNode json) {
  public String text(String field) {
    return json.path(field).asText();
  }

  public int number(String field) {
    return json.path(field).asInt();
  }

  public Duration millis(String field) {
    return Duration.ofMillis(json.path(field).asLong());
  }

  public String at() {
    return text("at");
  }

  public List<Step> steps() {
    List<Step> steps = new ArrayList<>();
    json.path("steps").forEach(step -> steps.add(new Step(step)));
    return steps;
  }
}
