package io.github.gaveltx;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.management.ThreadMXBean;
import java.io.IOException;
import java.lang.management.ManagementFactory;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Test;

/** Runs the test vectors that all SQL scanners share. */
class LeadTest {
  @Test
  void leadsMatchTheVectors() throws IOException {
    Path file = Path.of(System.getProperty("testdata", "../../testdata"), "leads.json");
    List<Json> vectors = Json.parse(Files.readString(file)).list("leads");
    assertFalse(vectors.isEmpty());
    for (Json v : vectors) {
      String filler = v.has("times") ? v.text("fill").repeat(Integer.parseInt(v.text("times"))) : "";
      Lead lead = new Lead(List.of(v.text("text").replace("…", filler)));
      assertEquals(
          List.of(v.flag("hasQuery"), v.flag("locks"), v.flag("assignsNumber"), v.flag("setsMode")),
          List.of(lead.hasQuery, lead.locks || lead.locksLate, lead.assignsNumber, lead.setsMode),
          v.text("text"));
    }
  }

  @Test
  void mysqlStatementsMatchTheVectors() throws IOException, ReflectiveOperationException {
    Path file = Path.of(System.getProperty("testdata", "../../testdata"), "mysql_statements.json");
    List<Json> vectors = Json.parse(Files.readString(file)).list("statements");
    assertFalse(vectors.isEmpty());
    for (Json v : vectors) {
      for (String server : v.has("only") ? List.of(v.text("only")) : List.of("mariadb", "mysql")) {
        MysqlText text = new MysqlText(v.text("text"), server.equals("mariadb"), false);
        assertEquals(MysqlSql.class.getDeclaredField(v.text("effect")).getInt(null), text.effect,
            v.text("text") + " at " + server);
      }
    }
  }

  @Test
  void allocationIsLinearInLocks() {
    assertTrue(measureAllocation(20_000) < 3 * measureAllocation(10_000));
  }

  private static long measureAllocation(int locks) {
    ThreadMXBean threads = (ThreadMXBean) ManagementFactory.getThreadMXBean();
    long before = threads.getCurrentThreadAllocatedBytes();
    assertEquals(locks, new Lead(List.of("LOCK t;".repeat(locks))).statements.size());
    return threads.getCurrentThreadAllocatedBytes() - before;
  }
}
