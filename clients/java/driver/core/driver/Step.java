package driver;

import com.fasterxml.jackson.databind.JsonNode;
import java.sql.Connection;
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

  /** Returns the level as a constant of JDBC, which Spring has too. */
  public int isolation() {
    return text("isolation").equals("serializable")
        ? Connection.TRANSACTION_SERIALIZABLE
        : Connection.TRANSACTION_REPEATABLE_READ;
  }

  public String at() {
    return text("at");
  }

  public List<Step> steps() {
    List<Step> steps = new ArrayList<>();
    json.path("steps").forEach(step -> steps.add(new Step(step)));
    return steps;
  }

  public List<String> texts(String field) {
    List<String> texts = new ArrayList<>();
    json.path(field).forEach(item -> texts.add(item.asText()));
    return texts;
  }
}
