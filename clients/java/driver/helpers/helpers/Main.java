package helpers;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** The driver for the generated programs of helpers in integration/clients. */
public final class Main {
  private final ObjectMapper json = new ObjectMapper();
  private final Map<List<Object>, Application> applications = new HashMap<>();

  private Main() {}

  public static void main(String[] args) throws IOException {
    System.setProperty("sun.net.httpserver.nodelay", "true");
    HttpServer server =
        HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);
    server.createContext("/run", new Main()::answer);
    server.start();
    System.out.println("listening http://127.0.0.1:" + server.getAddress().getPort());
  }

  private void answer(HttpExchange exchange) throws IOException {
    int status = 200;
    Object result;
    try {
      JsonNode program = json.readTree(exchange.getRequestBody());
      Application application = applications.computeIfAbsent(
          List.of(program.path("databases"), program.path("control").asBoolean()),
          unused -> new Application(program));
      result = new Interpreter(application, program.path("library").asText()).run(program);
    } catch (Exception | Error e) {
      e.printStackTrace();
      status = 500;
      result = e.toString();
    }
    byte[] body = json.writeValueAsBytes(result);
    exchange.sendResponseHeaders(status, body.length);
    exchange.getResponseBody().write(body);
    exchange.close();
  }
}
