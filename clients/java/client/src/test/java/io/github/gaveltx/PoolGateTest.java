package io.github.gaveltx;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import java.util.logging.Logger;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

class PoolGateTest {
  private static final List<String> BOTH = List.of("a", "b");

  private final PoolGate gate = new PoolGate();
  private final List<PoolGate.User> users =
      IntStream.range(0, 3).mapToObj(n -> new PoolGate.User(BOTH)).toList();

  /** Uses a new thread, because the transactions of one thread count as nested. */
  private CountDownLatch add(int user, int pool) throws Exception {
    FutureTask<CountDownLatch> task = new FutureTask<>(
        () -> gate.add(users.get(user), BOTH.get(pool), new PoolLimit(BOTH.get(pool), 2)));
    new Thread(task).start();
    return task.get();
  }

  @Test
  void separateTransactionOnAFullPoolIsReported() {
    List<String> lines = new ArrayList<>();
    Logger log = Logger.getLogger("io.github.gaveltx");
    log.setFilter(line -> !(line.getMessage().contains("REQUIRES_NEW") && lines.add("warning")));
    for (PoolGate.User user : users) {
      assertNull(gate.add(user, "a", new PoolLimit("a", 2)));
      gate.connect(user, "a");
      lines.add("connection");
    }
    log.setFilter(null);
    assertEquals(List.of("connection", "connection", "warning", "connection"), lines);
  }

  @Test
  void startsAtBothPoolsNeedReservations() throws Exception {
    assertNull(add(0, 0));
    assertNull(add(1, 0));
    CountDownLatch third = add(2, 1);
    assertEquals(1, third.getCount());
    gate.leave(users.get(0));
    assertEquals(0, third.getCount());
  }
}
