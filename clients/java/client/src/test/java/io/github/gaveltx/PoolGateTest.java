package io.github.gaveltx;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

class PoolGateTest {
  private static final List<String> BOTH = List.of("a", "b");

  private final PoolGate gate = new PoolGate();
  private final List<PoolGate.User> users =
      IntStream.range(0, 7).mapToObj(n -> new PoolGate.User(n < 4 ? List.of() : BOTH)).toList();

  /** Uses a new thread, because the transactions of one thread count as nested. */
  private CountDownLatch add(int user, int pool) throws Exception {
    FutureTask<CountDownLatch> task = new FutureTask<>(
        () -> gate.add(users.get(user), BOTH.get(pool), new PoolLimit(BOTH.get(pool), 2)));
    new Thread(task).start();
    return task.get();
  }

  @Test
  void queuesInBothDirectionsStartReservations() throws Exception {
    for (int n = 0; n < 4; n++) {
      assertNull(add(n, n % 2));
      gate.connect(users.get(n), BOTH.get(n % 2));
    }
    assertNull(add(0, 1));
    assertNull(add(1, 0));
    users.subList(0, 2).forEach(gate::leave);
    assertNull(add(4, 0));
    assertNull(add(5, 0));
    CountDownLatch third = add(6, 1);
    assertEquals(1, third.getCount());
    gate.leave(users.get(4));
    assertEquals(0, third.getCount());
  }
}
