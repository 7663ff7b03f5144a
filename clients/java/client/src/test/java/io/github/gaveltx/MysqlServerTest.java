package io.github.gaveltx;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

class MysqlServerTest {
  private static MysqlServer server(String session, String readOnly) {
    return MysqlServer.parse(List.of("8.4.2", "bank", readOnly, "1", "1", "1", "0", "0", "1",
        session, "1", "60", "1", "9", "5"));
  }

  @Test
  void oldAndUnknownVersionsAreRejected() {
    Map.of("8.0.29", true, "8.0.30-log", false, "9.6.0", false, "unknown", true,
        "10.5.1-MariaDB", true, "5.5.5-10.5.2-MariaDB", false, "MariaDB", false)
        .forEach((version, isOld) -> assertEquals(isOld, MysqlServer.isTooOld(version), version));
  }

  @Test
  void readOnlyIsANumberOrAWord() {
    Map.of("0", false, "OFF", false, "1", true, "NO_LOCK", true)
        .forEach((text, isOn) -> assertEquals(isOn, server("7", text).isReadOnly(), text));
  }

  @Test
  void anotherSessionIsRejected() throws SQLException {
    server("7", "0").checkUnchanged(server("7", "0"));
    assertThrows(SQLException.class, () -> server("7", "0").checkUnchanged(server("8", "0")));
  }
}
