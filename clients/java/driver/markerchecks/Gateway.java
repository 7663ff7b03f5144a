import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import io.github.gaveltx.Gavel;
import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.URI;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.function.BinaryOperator;

/** A client whose calls to the coordinators are recorded, and whose responses can be changed. */
final class Gateway implements AutoCloseable {
  static final String ROLLED_BACK = """
      {"code": "aborted", "message": "rolled back", "details": [
        {"type": "google.rpc.ErrorInfo", "debug": {"reason": "PRESUMED_ABORT"}}]}""";

  final Gavel gavel;
  final List<String> requests = new CopyOnWriteArrayList<>();
  /** It takes a request and its response, and returns the response to send. */
  volatile BinaryOperator<String> edit = (request, response) -> response;

  private final List<HttpServer> servers = new ArrayList<>();
  private final ExecutorService threads = Executors.newCachedThreadPool();

  Gateway() throws IOException {
    for (String url : System.getenv("GAVEL_URL").split(",")) {
      HttpServer server =
          HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);
      server.createContext("/", exchange -> forward(url, exchange));
      server.setExecutor(threads);
      server.start();
      servers.add(server);
    }
    gavel = Gavel.configure().address(servers.stream()
        .map(s -> "http://127.0.0.1:" + s.getAddress().getPort()).toArray(String[]::new)).build();
  }

  private void forward(String url, HttpExchange exchange) throws IOException {
    try (exchange) {
      String request = new String(exchange.getRequestBody().readAllBytes(), UTF_8);
      requests.add(request);
      HttpURLConnection call =
          (HttpURLConnection) URI.create(url + exchange.getRequestURI()).toURL().openConnection();
      call.setDoOutput(true);
      call.setRequestProperty("Content-Type", "application/json");
      call.getOutputStream().write(request.getBytes(UTF_8));
      int status = call.getResponseCode();
      byte[] body = (status == 200 ? call.getInputStream() : call.getErrorStream()).readAllBytes();
      String response = edit.apply(request, new String(body, UTF_8));
      body = response.getBytes(UTF_8);
      exchange.sendResponseHeaders(response.equals(ROLLED_BACK) ? 409 : status, body.length);
      exchange.getResponseBody().write(body);
    }
  }

  @Override
  public void close() {
    gavel.close();
    servers.forEach(server -> server.stop(0));
    threads.shutdownNow();
  }
}
