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

  @Test
  void callsAreFoundAtTheStartOfAStatement() {
    for (String text : List.of("CALL p()", " {call p()}", "DO 1;\nexecute s", "# a\n-- b\nCALL p",
        "/* a */ /**/BEGIN NOT ATOMIC END", "DO '{#'; CALL p", "DO ';/*'; /*/ a */ CALL p")) {
      assertTrue(MysqlText.mayCall(text), text);
    }
    for (String text : List.of("", "SELECT\nbegin FROM t", "SELECT /**/ call", "CALLS", "/* CALL",
        "# CALL", "DO 1; /*/ CALL")) {
      assertFalse(MysqlText.mayCall(text), text);
    }
  }

  @Test
  void statementsAreClassifiedByTheirEffectOnTheTransaction() {
    for (String text : List.of("commit", "# a\nBEGIN WORK", "ROLLBACK AND CHAIN", "DROP TABLE t",
        "CREATE TABLE temporary (n INT)", "ANALYZE LOCAL TABLE t", "SET @a = 1, autocommit=1",
        "SET @@autocommit := 1", "SET @@session.autocommit = 1", "SET PASSWORD = ''")) {
      assertTrue(MysqlText.endsTransaction(text), text);
      assertFalse(MysqlText.keepsTransaction(text), text);
    }
    for (String text : List.of("SELECT 'COMMIT'", "ROLLBACK WORK TO s", "SET @a = @@autocommit",
        "SET @autocommit = 1", "CREATE OR REPLACE TEMPORARY TABLE t (n INT)", "USE other",
        "DROP TEMPORARY TABLE t", "UPDATE t SET autocommit = 1")) {
      assertFalse(MysqlText.endsTransaction(text), text);
      assertTrue(MysqlText.keepsTransaction(text), text);
    }
    for (String text : List.of("CALL p()", "BEGIN NOT ATOMIC END", "/*! COMMIT */", "CHECKSUM",
        "SET STATEMENT a = 1 FOR DROP TABLE t", "ANALYZE SELECT 1", "DROP PREPARE s")) {
      assertFalse(MysqlText.endsTransaction(text), text);
      assertFalse(MysqlText.keepsTransaction(text), text);
    }
  }

  @Test
  void mysqlScannerHandlesLongValues() {
    for (String value : List.of(JSON, fill(";#{/*", SIZE / 4), fill(";#", SIZE / 8) + "\n"
        + fill("#\n", SIZE / 8), ";" + fill(" ", SIZE / 4))) {
      String text = "INSERT INTO t VALUES ('" + value + "')";
      checkMemory(text, () -> {
        assertFalse(MysqlText.mayCall(text));
        assertEquals(value != JSON, MysqlText.mayHaveSecondStatement(text));
        assertTrue(MysqlText.isPlain(text));
        assertFalse(MysqlText.endsTransaction(text));
      });
    }
  }

  @Test
  void mysqlScannerHandlesLongComments() {
    for (String start : List.of("/*" + fill("* /", SIZE / 4) + "*/", fill("/**/ #\n", SIZE / 4))) {
      assertTrue(MysqlText.isXa(start + "XA END"));
      assertTrue(MysqlText.mayCall(start + "CALL p"));
      assertFalse(MysqlText.isPlain(start + "`" + fill("``", SIZE / 4) + "`"));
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
