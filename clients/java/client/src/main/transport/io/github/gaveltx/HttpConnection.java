package io.github.gaveltx;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayOutputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.InetSocketAddress;
import java.net.ProtocolException;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.channels.SocketChannel;
import java.util.Arrays;
import java.util.Locale;
import javax.net.ssl.SSLContext;

/**
 * A blocking HTTP/1.1 connection for one thread at a time. An interrupt, or {@link #close} from
 * another thread, ends any wait.
 *
 * <p>The JDK's clients do not fit. HttpClient passes each call through several threads, and rejects
 * host names with an underscore. HttpURLConnection ignores interrupts, and keeps five connections.
 */
final class HttpConnection {
  /** A machine that is down does not refuse a connection. */
  private static final int CONNECT_MILLIS = 3000;
  private static final int MAX_RESPONSE_BYTES = 32 << 20;
  /** The type, flags and stream of the first frame of HTTP/2. They follow a length of 3 bytes. */
  private static final byte[] SETTINGS = {4, 0, 0, 0, 0, 0};
  /** A coordinator with TLS sends this response to plain HTTP. */
  private static final String TLS_REQUIRED =
      "HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";

  /** The server speaks only HTTP/2 or only TLS, so it has not run the request. */
  static final class WrongAddressException extends ProtocolException {
    private static final long serialVersionUID = 1;

    WrongAddressException(String advice) {
      super(advice);
    }
  }

  /** A tracked response repeats the header Gavel-Call, so the coordinator offers KeepAlive. */
  record Response(int status, String body, boolean isTracked) {}

  /** The length is -1 if the response does not state it. */
  private record Head(
      int status, int length, boolean isChunked, boolean keepsAlive, boolean isTracked) {}

  private final SocketChannel channel;
  private InputStream in;
  private OutputStream out;

  /** The bytes from position to limit have been received, but not parsed. */
  private final byte[] buffer = new byte[8192];
  private int position;
  private int limit;
  private int responseBytes;

  HttpConnection() throws IOException {
    channel = SocketChannel.open();
  }

  boolean isConnected() {
    return out != null;
  }

  void connect(String host, int port) throws IOException {
    channel.socket().setTcpNoDelay(true);
    channel.socket().connect(new InetSocketAddress(host, port), CONNECT_MILLIS);
    useStreams(channel.socket());
  }

  /** Asks the connected proxy for a tunnel to HOST:PORT. */
  void openTunnel(String target) throws IOException {
    out.write(("CONNECT " + target + " HTTP/1.1\r\nHost: " + target + "\r\n\r\n").getBytes(UTF_8));
    int status = readHead().status();
    if (status != 200) {
      throw new ProtocolException("the proxy answered HTTP " + status);
    }
  }

  void startTls(SSLContext context, String host, int port) throws IOException {
    useStreams(Tls.handshake(context, channel.socket(), host, port));
  }

  private void useStreams(Socket socket) throws IOException {
    in = socket.getInputStream();
    out = socket.getOutputStream();
  }

  /** Sends a request in one write. The head has the request line and all headers but the length. */
  Response send(String head, String body, Runnable onResponse) throws IOException {
    byte[] content = body.getBytes(UTF_8);
    byte[] start = (head + "Content-Length: " + content.length + "\r\n\r\n").getBytes(UTF_8);
    byte[] request = Arrays.copyOf(start, start.length + content.length);
    System.arraycopy(content, 0, request, start.length, content.length);
    out.write(request);
    responseBytes = 0;
    Head response = readHead();
    while (response.status() < 200) {
      response = readHead();
    }
    onResponse.run();
    String text = readBody(response);
    if (!response.keepsAlive()) {
      close();
    }
    return new Response(response.status(), text, response.isTracked());
  }

  private Head readHead() throws IOException {
    requireInput();
    if (limit - position >= 9
        && Arrays.equals(buffer, position + 3, position + 9, SETTINGS, 0, SETTINGS.length)) {
      throw new WrongAddressException(
          "is a gRPC port: use the coordinator's HTTP address, whose default port is 7441");
    } else if (limit - position == TLS_REQUIRED.length()
        && TLS_REQUIRED.equals(new String(buffer, position, limit - position, UTF_8))) {
      throw new WrongAddressException("requires TLS: use https://");
    }
    String line = readLine();
    if (!line.startsWith("HTTP/1.") || line.length() < 12) {
      throw new ProtocolException("the response is not HTTP/1");
    }
    int status = parseNumber(line.substring(9, 12), 10);
    boolean keepsAlive = line.startsWith("HTTP/1.1");
    boolean isChunked = false;
    boolean isTracked = false;
    int length = status == 204 || status == 304 ? 0 : -1;
    while (!(line = readLine().toLowerCase(Locale.ROOT)).isEmpty()) {
      if (line.startsWith("content-length:")) {
        length = parseNumber(line.substring(line.indexOf(':') + 1), 10);
      }
      isTracked |= line.startsWith("gavel-call:");
      isChunked |= line.startsWith("transfer-encoding:") && line.endsWith("chunked");
      keepsAlive &= !(line.startsWith("connection:") && line.contains("close"));
    }
    return new Head(status, length, isChunked, keepsAlive, isTracked);
  }

  private String readBody(Head head) throws IOException {
    ByteArrayOutputStream body = new ByteArrayOutputStream();
    if (head.isChunked()) {
      for (int size; (size = parseNumber(readLine().split(";", 2)[0], 16)) > 0; readLine()) {
        copyBytes(size, body);
      }
      while (!readLine().isEmpty()) {
        // Trailers are ignored.
      }
    } else if (head.length() >= 0) {
      copyBytes(head.length(), body);
    } else {
      while (hasInput()) {
        copyBytes(limit - position, body);
      }
    }
    return body.toString(UTF_8);
  }

  private static int parseNumber(String text, int radix) throws IOException {
    try {
      return Math.toIntExact(Long.parseUnsignedLong(text.strip(), radix));
    } catch (NumberFormatException | ArithmeticException e) {
      throw new IOException("the response has an invalid status or length", e);
    }
  }

  private String readLine() throws IOException {
    StringBuilder line = new StringBuilder(64);
    for (requireInput(); buffer[position] != '\n'; requireInput()) {
      line.append((char) (buffer[position++] & 0xff));
    }
    position++;
    return line.toString().stripTrailing();
  }

  private void copyBytes(int count, ByteArrayOutputStream to) throws IOException {
    for (int left = count; left > 0; ) {
      requireInput();
      int size = Math.min(left, limit - position);
      to.write(buffer, position, size);
      position += size;
      left -= size;
    }
  }

  private void requireInput() throws IOException {
    if (!hasInput()) {
      throw new EOFException("the connection was closed");
    }
  }

  /** Waits until the buffer has a byte, or the stream ends. */
  private boolean hasInput() throws IOException {
    if (position == limit) {
      limit = Math.max(in.read(buffer), 0);
      position = 0;
      responseBytes += limit;
      if (responseBytes > MAX_RESPONSE_BYTES) {
        throw new ProtocolException("a response must be at most " + MAX_RESPONSE_BYTES + " bytes");
      }
    }
    return position < limit;
  }

  /** Reports whether the connection is open, and the server has sent nothing since its response. */
  boolean isReusable() {
    try {
      channel.configureBlocking(false);
      boolean isQuiet = position == limit && channel.read(ByteBuffer.allocate(1)) == 0;
      channel.configureBlocking(true);
      return isQuiet;
    } catch (IOException closed) {
      return false;
    }
  }

  void close() {
    try {
      channel.close();
    } catch (IOException e) {
      Background.LOG.log(System.Logger.Level.WARNING, "a connection could not be closed", e);
    }
  }
}
