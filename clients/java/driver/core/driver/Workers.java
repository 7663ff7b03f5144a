package driver;

import java.util.Deque;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;

/**
 * Runs the programs of one library, each on the thread that became idle last.
 *
 * <p>A program must get the previous program's connection, and HikariCP remembers the last
 * connection per thread. The HTTP server's threads cannot provide that, because the next request
 * may arrive before the previous handler has returned.
 */
final class Workers {
  private final Deque<ExecutorService> idle = new ConcurrentLinkedDeque<>();

  /** Waits for the program. If all threads are busy, it starts another thread. */
  <T> T run(Callable<T> program) throws ExecutionException, InterruptedException {
    ExecutorService worker = idle.poll();
    if (worker == null) {
      worker = Executors.newSingleThreadExecutor();
    }
    try {
      return worker.submit(program).get();
    } finally {
      idle.push(worker);
    }
  }
}
