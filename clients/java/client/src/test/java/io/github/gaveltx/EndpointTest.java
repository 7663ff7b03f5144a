package io.github.gaveltx;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ProxySelector;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.FileTime;
import java.security.KeyStore;
import java.security.cert.CertificateException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Tests HTTP and TLS against a server that the test plays byte by byte. */
class EndpointTest {
  private static final Duration TIMEOUT = Duration.ofMinutes(1);
  private static final String OK = "HTTP/1.1 200 OK\r\n";
  private static final String HELLO = OK + "content-LENGTH: 5\r\n\r\nhello";

  private final ServerSocket server = new ServerSocket(0, 0, InetAddress.getLoopbackAddress());
  private final ExecutorService threads = Executors.newCachedThreadPool();
  private final ProxySelector originalProxy = ProxySelector.getDefault();
  private Endpoint endpoint =
      new Endpoint("http://127.0.0.1:" + server.getLocalPort(), null, new Background());

  EndpointTest() throws IOException {
    server.setSoTimeout((int) TIMEOUT.toMillis());
  }

  @AfterEach
  void stop() throws IOException {
    ProxySelector.setDefault(originalProxy);
    threads.shutdownNow();
    server.close();
  }

  @Test
  void errorsDoNotRevealTheCredentialsOfTheAddress() throws IOException {
    String address = "http://user:secret@127.0.0.1:" + server.getLocalPort();
    endpoint = new Endpoint(address, null, new Background());
    Future<String> call = post();
    server.accept().close();
    assertFalse(failureOf(call).getMessage().contains("secret"));
    for (String wrong : List.of(address, "user:secret@host", "https://user:secret/1@host")) {
      Exception refusal = assertThrows(IllegalArgumentException.class,
          () -> new Endpoint(wrong, Tls::systemContext, new Background()));
      assertFalse(refusal.getMessage().contains("secret"), wrong);
    }
  }

  private Future<String> post() {
    return threads.submit(() -> endpoint.post("/m", "", "", TIMEOUT).body());
  }

  /** Answers one request without a body, and returns its first line. */
  private static String answer(Socket socket, String response) throws IOException {
    socket.setSoTimeout((int) TIMEOUT.toMillis());
    StringBuilder request = new StringBuilder();
    while (request.indexOf("\r\n\r\n") < 0) {
      request.append((char) socket.getInputStream().readNBytes(1)[0]);
    }
    socket.getOutputStream().write(response.getBytes(UTF_8));
    return request.substring(0, request.indexOf("\r"));
  }

  private static CallFailure failureOf(Future<String> call) {
    return (CallFailure) assertThrows(ExecutionException.class, call::get).getCause();
  }

  @Test
  void oneConnectionReadsEveryFraming() throws Exception {
    Future<String> call = post();
    try (Socket socket = server.accept()) {
      for (String response : List.of(HELLO, "HTTP/1.1 103 Hints\r\n\r\n" + HELLO,
          OK + "Transfer-Encoding: chunked\r\n\r\n2;a=b\r\nhe\r\n3\r\nllo\r\n0\r\nA: b\r\n\r\n")) {
        answer(socket, response);
        assertEquals("hello", call.get());
        call = post();
      }
      answer(socket, "HTTP/1.0 200 OK\r\n\r\n" + "é".repeat(9000));
    }
    assertEquals("é".repeat(9000), call.get());
  }

  @Test
  void surplusResponseDoesNotAnswerTheNextCall() throws Exception {
    for (int i = 0; i < 2; i++) {
      Future<String> call = post();
      try (Socket socket = server.accept()) {
        answer(socket, HELLO + HELLO.replace("hello", "wrong"));
        assertEquals("hello", call.get());
      }
    }
  }

  @Test
  void brokenResponseIsNoAnswer() throws Exception {
    for (String response : List.of("", "hello\n", OK, HELLO.replace("5", "6"),
        HELLO.replace("5", "-5"), HELLO.replace("5", "99999999999"))) {
      Future<String> call = post();
      try (Socket socket = server.accept()) {
        answer(socket, response);
      }
      assertTrue(failureOf(call).mayHaveRun(), response);
    }
  }

  @Test
  void interruptClosesTheConnection() throws Exception {
    Future<String> call = post();
    try (Socket socket = server.accept()) {
      answer(socket, "");
      call.cancel(true);
      assertEquals(-1, socket.getInputStream().read());
    }
  }

  @Test
  void certificateMustNameTheHostBehindAProxy(@TempDir Path directory) throws Exception {
    SSLContext context = selfSigned(directory.resolve("keys"));
    ProxySelector.setDefault(ProxySelector.of((InetSocketAddress) server.getLocalSocketAddress()));
    for (String host : List.of("a.test", "a_b.test", "c.test", "a_c.test")) {
      endpoint = new Endpoint("https://" + host, () -> context, new Background());
      Future<String> call = post();
      try (Socket socket = server.accept()) {
        assertEquals("CONNECT " + host + ":443 HTTP/1.1", answer(socket, OK + "\r\n"));
        Socket secure = context.getSocketFactory().createSocket(socket, null, true);
        threads.submit(() -> answer(secure, HELLO));
        if (host.contains("c")) {
          assertInstanceOf(CertificateException.class, failureOf(call).getCause().getCause());
          assertFalse(failureOf(call).mayHaveRun());
        } else {
          assertEquals("hello", call.get());
        }
      }
    }
  }

  @Test
  void failedReloadOfCertificatesIsRetried(@TempDir Path directory) throws Exception {
    Path store = directory.resolve("store");
    selfSigned(store);
    byte[] authority = KeyStore.getInstance(store.toFile(), "secret".toCharArray())
        .getCertificate("mykey").getEncoded();
    Path file = Files.write(directory.resolve("ca.pem"), authority);
    Tls tls = new Tls(directory);
    SSLContext first = tls.get();
    // The file has the same attributes at both attempts, as after a transient read error.
    for (byte[] content : List.of(new byte[authority.length], authority)) {
      Files.setLastModifiedTime(Files.write(file, content), FileTime.fromMillis(0));
      assertEquals(content == authority, tls.get() != first);
    }
  }

  private static SSLContext selfSigned(Path file) throws Exception {
    // These are a.test and a_b.test in DER, because keytool rejects an underscore.
    String names = "2.5.29.17=3012" + "8206612e74657374" + "8208615f622e74657374";
    String password = "secret";
    assertEquals(0, new ProcessBuilder(System.getProperty("java.home") + "/bin/keytool",
        "-genkeypair", "-keyalg", "EC", "-dname", "CN=test", "-ext", names,
        "-keystore", file.toString(), "-storepass", password).start().waitFor());
    KeyStore store = KeyStore.getInstance(file.toFile(), password.toCharArray());
    KeyManagerFactory keys = KeyManagerFactory.getInstance("SunX509");
    keys.init(store, password.toCharArray());
    TrustManagerFactory trust = TrustManagerFactory.getInstance("PKIX");
    trust.init(store);
    SSLContext context = SSLContext.getInstance("TLS");
    context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
    return context;
  }
}
