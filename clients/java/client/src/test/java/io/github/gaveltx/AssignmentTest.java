package io.github.gaveltx;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** Runs the test vectors that all scanners for settings share. */
class AssignmentTest {
  @Test
  void assignmentsMatchTheVectors() throws IOException {
    Path file = Path.of(System.getProperty("testdata", "../../testdata"), "settings.json");
    List<Json> vectors = Json.parse(Files.readString(file)).list("settings");
    assertFalse(vectors.isEmpty());
    for (Json v : vectors) {
      if (v.has("style") && !v.text("style").equals("qmark")) {
        continue;
      }
      int times = v.has("times") ? Integer.parseInt(v.text("times")) : 0;
      String text = v.text("text").replace("…", v.text("fill").repeat(times));
      Map<Integer, Object> parameters = new HashMap<>();
      v.list("parameters").forEach(value -> parameters.put(parameters.size() + 1, value.value()));
      List<Json> found = Assignment.findAll(text, List.of(parameters))
          .stream().map(AssignmentTest::toJson).toList();
      assertEquals(v.list("want"), found, v.text("text"));
    }
  }

  private static Json toJson(Assignment assignment) {
    String scope = assignment.scope().name().toLowerCase(Locale.ROOT);
    return new Json(List.of(new Json(scope), new Json(assignment.name())));
  }
}
