package io.github.gaveltx;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;

/** Runs the test vectors that all clients share. */
class SqlTest {
  private static List<Json> vectors(String name) throws IOException {
    Path file = Path.of(System.getProperty("testdata", "../../testdata"), "branch_sql.json");
    List<Json> vectors = Json.parse(Files.readString(file)).list(name);
    assertFalse(vectors.isEmpty());
    return vectors;
  }

  @Test
  void argumentsMatchTheVectors() throws IOException {
    for (Json v : vectors("tags")) {
      assertEquals(v.texts("keys"), List.of(Sql.tagKeys(v.text("transactionId"))));
    }
    for (Json v : vectors("limits")) {
      Duration left = Duration.ofMillis(Long.parseLong(v.text("leftMillis")));
      assertEquals(v.text("limit"), Sql.limit(left));
    }
    for (Json v : vectors("identities")) {
      assertEquals(v.text("registered"), Sql.registered(Slot.of(v.get("branch"), false)));
    }
    for (Json v : vectors("substitutions")) {
      assertEquals(v.text("sql"), Sql.fill(v.text("text"), v.texts("literals")));
    }
  }

  @Test
  void evidenceMatchesTheVectors() throws IOException {
    for (Json v : vectors("evidence")) {
      assertEquals(v.get("evidence"),
          Json.parse(Json.write(Sql.evidence(v.texts("check"), v.text("position")))));
    }
  }
}
