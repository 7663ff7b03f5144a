package io.github.gaveltx;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.ProxySelector;
import java.net.URI;
import java.security.cert.CertificateException;
import java.time.Duration;
import java.util.Deque;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.function.Supplier;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;

/** The address of one coordinator, with a pool of connections. Threads may share it. */
final class Endpoint {
  /** Firewalls drop idle connections without notice. */
  private static final Duration MAX_IDLE = Duration.ofSeconds(30);
  /** URI does not parse a host with an underscore, such as a service of Docker Compose. */
  private static final Pattern URL = Pattern.compile("(?<scheme>https?)://"
      + "(?<authority>(?<host>[\\w.-]+|\\[[\\w:.%]+])(?::(?<port>\\d{1,5}))?)(?<path>/[!-~]*)?");

  private record Idle(HttpConnection connection, SSLContext context, Background.Task expiry) {}

  final String url;
  /** The latest response came from a server with another protocol. */
  volatile boolean isWrongAddress;

  private final String authority;
  private final String host;
  private final int port;
  /** The start of the target of each request. */
  private final String prefix;
  /** It is null for http. */
  private final Supplier<SSLContext> tls;
  /** It is null for a direct connection. */
  private final InetSocketAddress proxy;
  private final Background background;
  /** The most recently used connection is first. */
  private final Deque<Idle> pool = new ConcurrentLinkedDeque<>();

  /** Takes null for the system's authorities. */
  Endpoint(String address, Supplier<SSLContext> tls, Background background) {
    // The client does not use the credentials of a URL, and errors must not reveal them.
    this.url = address.strip().replaceAll("/+$", "").replaceFirst("^(https?://)[^/]*@", "$1");
    Matcher parts = URL.matcher(url);
    if (!parts.matches() || parsePort(parts) > 65535) {
      // Any part of an invalid address may belong to a password.
      throw new IllegalArgumentException("address must be like https://HOST:PORT");
    }
    boolean isSecure = parts.group("scheme").equals("https");
    if (tls != null && !isSecure) {
      throw new IllegalArgumentException(
          "address must begin with https:// if tls is set (got " + url + ")");
    }
    this.authority = parts.group("authority");
    this.host = parts.group("host");
    this.port = parsePort(parts);
    this.tls = isSecure && tls == null ? Tls::systemContext : tls;
    this.proxy = findProxy(URI.create(url));
    this.prefix = proxy == null || isSecure ? url.substring(parts.end("authority")) : url;
    this.background = background;
  }

  private static int parsePort(Matcher parts) {
    if (parts.group("port") == null) {
      return parts.group("scheme").equals("https") ? 443 : 80;
    }
    return Integer.parseInt(parts.group("port"));
  }

  private static InetSocketAddress findProxy(URI uri) {
    ProxySelector selector = ProxySelector.getDefault();
    return selector == null ? null : selector.select(uri).stream().findFirst()
        .filter(proxy -> proxy.type() == Proxy.Type.HTTP)
        .map(proxy -> (InetSocketAddress) proxy.address()).orElse(null);
  }

  /** Posts JSON once. An interrupt closes the connection, which cancels the call at the server. */
  HttpConnection.Response post(String path, String headers, String body, Duration limit)
      throws CallFailure, InterruptedException {
    return post(path, headers, body, limit, new KeepAlive.Attempt(false));
  }

  HttpConnection.Response post(String path, String headers, String body, Duration limit,
      KeepAlive.Attempt attempt) throws CallFailure, InterruptedException {
    String head = "POST " + prefix + path + " HTTP/1.1\r\nHost: " + authority
        + "\r\nContent-Type: application/json\r\n" + headers;
    SSLContext context = tls == null ? null : tls.get();
    Deadline end = Deadline.after(limit);
    HttpConnection connection = takeConnection(context);
    // A socket's timeout would cover neither a write nor a response that arrives slowly.
    Background.Task timeout = background.after(limit, connection::close);
    attempt.setConnection(connection);
    boolean isNew = !connection.isConnected();
    boolean isSent = false;
    boolean isHealthy = false;
    try {
      if (isNew) {
        openConnection(connection, context);
      }
      isSent = true;
      HttpConnection.Response response =
          connection.send(head, body, () -> attempt.setConnection(null));
      isHealthy = true;
      isWrongAddress = false;
      return response;
    } catch (HttpConnection.WrongAddressException e) {
      isWrongAddress = true;
      throw CallFailure.notSent(url + " " + e.getMessage(), "", e);
    } catch (IOException e) {
      if (Thread.interrupted()) {
        throw new InterruptedException();
      }
      closeIdle(); // The other connections may be dead too.
      String message = "no answer from " + url
          + (end.hasPassed() ? " in " + limit.toMillis() + " ms" : ": " + e);
      if (isUntrusted(e)) {
        message += "; check the URL's host, and the ca.pem in GAVEL_TLS";
      } else if (context != null && isNew && isSent && !end.hasPassed()) {
        // With TLS, a gRPC server may close the connection without a greeting.
        message += "; if this is the gRPC port, use the coordinator's HTTP address";
      }
      throw isSent
          ? new CallFailure(message, "", e)
          : CallFailure.notSent(message, isUntrusted(e) ? "unauthenticated" : "", e);
    } finally {
      if (timeout.cancel() && isHealthy) {
        returnConnection(connection, context);
      } else {
        connection.close();
      }
    }
  }

  void closeIdle() {
    for (Idle idle; (idle = pool.poll()) != null; idle.connection().close()) {
      idle.expiry().cancel();
    }
  }

  private static boolean isUntrusted(Throwable error) {
    return error != null
        && (error instanceof CertificateException || isUntrusted(error.getCause()));
  }

  private void openConnection(HttpConnection connection, SSLContext context) throws IOException {
    if (proxy == null) {
      connection.connect(host, port);
    } else {
      connection.connect(proxy.getHostString(), proxy.getPort());
      if (context != null) {
        connection.openTunnel(host + ":" + port);
      }
    }
    if (context != null) {
      connection.startTls(context, host, port);
    }
  }

  /** Returns an idle connection that has the current certificates, or an unconnected one. */
  private HttpConnection takeConnection(SSLContext context) throws CallFailure {
    for (Idle idle; (idle = pool.poll()) != null; idle.connection().close()) {
      if (idle.expiry().cancel() && idle.context() == context && idle.connection().isReusable()) {
        return idle.connection();
      }
    }
    try {
      return new HttpConnection();
    } catch (IOException e) {
      throw CallFailure.notSent("no socket for " + url + ": " + e, "", e);
    }
  }

  private void returnConnection(HttpConnection connection, SSLContext context) {
    pool.push(new Idle(connection, context, background.after(MAX_IDLE, () -> {
      pool.removeIf(idle -> idle.connection() == connection);
      connection.close();
    })));
    if (background.isClosed()) {
      closeIdle();
    }
  }
}
