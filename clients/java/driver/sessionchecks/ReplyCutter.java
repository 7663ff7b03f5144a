import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Predicate;

/** Relays connections to a server, and can close one in place of passing a message. */
final class ReplyCutter implements AutoCloseable {
  private final ServerSocket listener = new ServerSocket(0, 0, InetAddress.getLoopbackAddress());
  private final AtomicReference<String> doomedText = new AtomicReference<>();
  private volatile boolean losesRequest;
  private volatile String delayedText;
  private volatile Duration delay;

  private interface Task {
    void run() throws IOException;
  }

  ReplyCutter(String target) throws IOException {
    String[] address = target.split(":");
    start(() -> {
      while (true) {
        relay(listener.accept(), new Socket(address[0], Integer.parseInt(address[1])));
      }
    });
  }

  String host() {
    return "127.0.0.1:" + listener.getLocalPort();
  }

  /** Loses the reply to the next statement that contains the text. */
  void cutAfter(String text) {
    losesRequest = false;
    doomedText.set(text);
  }

  /** Loses the next statement that contains the text. */
  void cutBefore(String text) {
    losesRequest = true;
    doomedText.set(text);
  }

  /** Makes the next statement that contains the text slow. */
  void delay(String text, Duration duration) {
    delay = duration;
    delayedText = text;
  }

  /** Reports whether the slow statement has been passed on. */
  boolean hasDelayed() {
    return delayedText == null;
  }

  boolean hasCut() {
    return doomedText.get() == null;
  }

  private void relay(Socket client, Socket server) {
    AtomicBoolean isDoomed = new AtomicBoolean();
    start(() -> copyWhile(server, client, reply -> !isDoomed.get()));
    start(() -> copyWhile(client, server, request -> {
      String slow = delayedText;
      if (slow != null && request.contains(slow)) {
        new CompletableFuture<>().completeOnTimeout(null, delay.toMillis(), TimeUnit.MILLISECONDS)
            .join();
        delayedText = null;
      }
      String text = doomedText.get();
      if (text != null && request.contains(text) && doomedText.compareAndSet(text, null)) {
        isDoomed.set(true);
      }
      return !(isDoomed.get() && losesRequest);
    }));
  }

  private static void copyWhile(Socket from, Socket to, Predicate<String> passes)
      throws IOException {
    try (from; to) {
      to.setTcpNoDelay(true);
      byte[] data = new byte[1 << 16];
      for (int n; (n = from.getInputStream().read(data)) > 0
          && passes.test(new String(data, 0, n, ISO_8859_1)); ) {
        to.getOutputStream().write(data, 0, n);
      }
    }
  }

  private static void start(Task task) {
    Thread thread = new Thread(() -> {
      try {
        task.run();
      } catch (IOException closed) {
        System.getLogger("relay").log(System.Logger.Level.DEBUG, "a socket was closed", closed);
      }
    });
    thread.setDaemon(true);
    thread.start();
  }

  @Override
  public void close() throws IOException {
    listener.close();
  }
}
