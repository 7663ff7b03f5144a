package io.github.gaveltx;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Locale;
import org.junit.jupiter.api.Test;

/** Runs the test vectors that all scanners for effects share. */
class EffectsTest {
  @Test
  void effectsMatchTheVectors() throws IOException {
    Path file = Path.of(System.getProperty("testdata", "../../testdata"), "effects.json");
    List<Json> vectors = Json.parse(Files.readString(file)).list("effects");
    assertFalse(vectors.isEmpty());
    for (Json v : vectors) {
      String text = v.text("text");
      if (!v.text("only").equals("mysql")) {
        assertEquals(v.texts("want"), describe(Catalog.scan(text)), text);
      }
      if (!v.text("only").equals("postgres")) {
        String code = String.join(";", new MysqlText(text, true, false).statements);
        assertEquals(v.texts("want"), describe(new Effects(code, true)), text);
      }
    }
  }

  private static List<String> describe(Effects effects) {
    return effects.all.stream()
        .map(e -> (e.kind().name().toLowerCase(Locale.ROOT) + " " + e.name()).strip())
        .sorted().toList();
  }

  @Test
  void onlyProvenReadsNeedNoRollback() {
    for (String text : List.of("SELECT count(*) FROM a WHERE b IN (1) FOR UPDATE; SHOW role;",
        "SET LOCAL role = a", "(SELECT 'DELETE FROM a')")) {
      assertFalse(Catalog.scan(text).mayWrite, text);
    }
    for (String text : List.of("SELECT pay(1)", "SELECT 1 INTO a", "SELECT 1; NOTIFY a", "CALL a",
        "WITH a AS (DELETE FROM b RETURNING *) SELECT 1", "SET role = a", "{call a}")) {
      assertTrue(Catalog.scan(text).mayWrite, text);
    }
  }
}
