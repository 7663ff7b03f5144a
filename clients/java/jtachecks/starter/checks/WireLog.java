package checks;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import javax.net.SocketFactory;

/** A socketFactory for pgjdbc without TLS. It records the statements that the server runs. */
public final class WireLog extends SocketFactory {
  /** The first word of each statement. A bar ends a round trip. */
  static final List<String> WORDS = new CopyOnWriteArrayList<>();

  private final Map<String, String> prepared = new HashMap<>();

  @Override
  public Socket createSocket() {
    return new Socket() {
      @Override
      public OutputStream getOutputStream() throws IOException {
        OutputStream server = super.getOutputStream();
        return new ByteArrayOutputStream() {
          @Override
          public void flush() throws IOException {
            recordMessages(ByteBuffer.wrap(toByteArray()));
            writeTo(server);
            reset();
          }
        };
      }
    };
  }

  private void recordMessages(ByteBuffer messages) {
    int before = WORDS.size();
    while (messages.hasRemaining() && messages.get(0) != 0) { // The first message has no type.
      byte type = messages.get();
      byte[] body = new byte[messages.getInt() - 4];
      messages.get(body);
      String[] fields = new String(body, StandardCharsets.UTF_8).split("\0", -1);
      if (type == 'P') {
        prepared.put(fields[0], fields[1]);
      } else if (type == 'Q' || type == 'B') {
        String text = type == 'Q' ? fields[0] : prepared.get(fields[1]);
        if (!text.isEmpty()) { // The pool tests a connection with an empty statement.
          WORDS.add(text.startsWith("BEGIN") ? text : text.split(" ")[0]);
        }
      }
    }
    // The driver can flush after BEGIN, but does not wait for its reply.
    if (WORDS.size() > before && !WORDS.get(WORDS.size() - 1).startsWith("BEGIN")) {
      WORDS.add("|");
    }
  }

  @Override
  public Socket createSocket(String host, int port) {
    throw new UnsupportedOperationException();
  }

  @Override
  public Socket createSocket(InetAddress host, int port) {
    throw new UnsupportedOperationException();
  }

  @Override
  public Socket createSocket(String host, int port, InetAddress local, int localPort) {
    throw new UnsupportedOperationException();
  }

  @Override
  public Socket createSocket(InetAddress host, int port, InetAddress local, int localPort) {
    throw new UnsupportedOperationException();
  }
}
