package io.github.gaveltx;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.management.ThreadMXBean;
import java.lang.management.ManagementFactory;
import java.util.List;
import org.junit.jupiter.api.Test;

/** Scans very long texts. A recursive scanner would overflow, and a quadratic one would not end. */
class ScannerTest {
  private static final int SIZE = 16 << 20;
  private static final String JSON = fill("{\\\"a\\\": \\\"it''s \\\\\\\\\\\"},", SIZE);

  private static String fill(String piece, int size) {
    return piece.repeat(size / piece.length());
  }

  /** Requires a scan to allocate less than a copy of the text. */
  private static void checkMemory(String text, Runnable scan) {
    ThreadMXBean threads = (ThreadMXBean) ManagementFactory.getThreadMXBean();
    long before = threads.getCurrentThreadAllocatedBytes();
    scan.run();
    assertTrue(threads.getCurrentThreadAllocatedBytes() - before < text.length());
  }

  private static int findEffect(String text) {
    return new MysqlText(text, true, false).effect;
  }

  @Test
  void mysqlScannerFindsTheCallOfAnEscape() {
    assertEquals(MysqlSql.CALLS, findEffect(" {call p()}"));
  }

  @Test
  void mysqlScannerTrustsOnlyTheFirstStatementOfAnAmbiguousText() {
    assertEquals(MysqlSql.PLAIN, new MysqlText("DO 'a\\', 'b; DROP'", true, true).effect);
    assertEquals(MysqlSql.ENDS, new MysqlText("COMMIT; DO '\\'", true, true).effect);
  }

  @Test
  void mysqlScannerHandlesLongValues() {
    for (String value : List.of(JSON, fill(";#{/*", SIZE / 4), fill("a'),('", SIZE / 4),
        ";" + fill(" ", SIZE / 4))) {
      String text = "INSERT INTO t VALUES ('" + value + "')";
      checkMemory(text, () -> assertEquals(MysqlSql.PLAIN, findEffect(text)));
      assertEquals(MysqlSql.KEEPS, findEffect("SET @a = ('" + value + "')"));
    }
  }

  @Test
  void mysqlScannerHandlesLongComments() {
    for (String start : List.of("/*" + fill("* /", SIZE / 4) + "*/", fill("/**/ #\n", SIZE / 4))) {
      assertEquals(MysqlSql.XA, findEffect(start + "XA END"));
      assertEquals(MysqlSql.CALLS, findEffect(start + "CALL p"));
      assertEquals(MysqlSql.HIDES, findEffect(start + "`" + fill("``", SIZE / 4) + "`"));
    }
  }

  @Test
  void postgresScannerCopiesNoQuery() {
    String text = "SET a.b = 1; /* a /* b */ */ -- c\nINSERT INTO t VALUES (E'" + JSON + "')";
    checkMemory(text, () -> assertEquals(1, new Lead(List.of(text)).statements.size()));
  }

  @Test
  void postgresScannerHandlesLongTokens() {
    int size = SIZE / 64;
    String tag = "$" + fill("a", size) + "$";
    for (String value : List.of("'" + fill("{\"a\": \"it''s \\\\\"},", size) + "'",
        "\"" + fill("a\"\"", size) + "\"", tag + fill("$a;", size) + tag,
        "1 /*" + fill("* / ", size) + " */", "1" + fill("--\n", size))) {
      assertTrue(new Lead(List.of("SET a.b = " + value + "; LOCK t")).assignsNumber);
    }
  }
}
