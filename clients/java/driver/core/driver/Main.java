package driver;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.lang.reflect.InvocationTargetException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;

/** The driver for integration/clients. Each argument is LIBRARY=CLASS. */
public final class Main {
  private final ObjectMapper json = new ObjectMapper();
  private final Map<String, String> classes = new TreeMap<>();
  private final Map<Settings, Library> libraries = new ConcurrentHashMap<>();
  private final Map<Settings, Workers> workers = new ConcurrentHashMap<>();

  private Main() {}

  public static void main(String[] args) throws IOException {
    Main main = new Main();
    for (String arg : args) {
      main.classes.put(arg.split("=")[0], arg.split("=")[1]);
    }
    System.setProperty("sun.net.httpserver.nodelay", "true");
    HttpServer server =
        HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);
    server.setExecutor(Executors.newCachedThreadPool());
    server.createContext("/versions", x -> main.answer(x, main::versions));
    server.createContext("/run", x -> main.answer(x, () -> main.run(x)));
    server.start();
    System.out.println("listening http://127.0.0.1:" + server.getAddress().getPort());
  }

  private void answer(HttpExchange exchange, Callable<Object> handler) throws IOException {
    int status = 200;
    Object result;
    try {
      result = handler.call();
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

  /** Has the libraries that have run a program. */
  private Object versions() throws Exception {
    Map<String, String> versions = new TreeMap<>();
    for (Map.Entry<Settings, Library> known : libraries.entrySet()) {
      versions.put(known.getKey().library(), known.getValue().version());
    }
    return versions;
  }

  private Object run(HttpExchange exchange) throws Exception {
    JsonNode program = json.readTree(exchange.getRequestBody());
    List<String> coordinators = new ArrayList<>();
    program.path("coordinators").forEach(url -> coordinators.add(url.asText()));
    Map<String, String> databases = new TreeMap<>();
    Settings.BANKS.forEach(b -> databases.put(b, program.path("databases").path(b).asText()));
    Settings settings = new Settings(program.path("library").asText(), coordinators,
        Duration.ofMillis(program.path("patience_ms").asLong()),
        Duration.ofMillis(program.path("connect_timeout_ms").asLong()), databases,
        program.path("global_isolation").asText("none"), program.path("plain_commit").asBoolean(),
        program.path("pooler").asBoolean(), program.path("tls").asText(),
        program.path("token").asText(), program.path("token_file").asText(),
        program.path("registered").asBoolean());
    try {
      Run run = new Run(library(settings));
      return workers.computeIfAbsent(settings, unused -> new Workers())
          .run(() -> run.run(new Step(program).steps()));
    } catch (InvocationTargetException e) {
      if (e.getCause() instanceof IllegalArgumentException refusal) {
        return Map.of("client", Map.of("kind", "other", "message", refusal.toString()));
      }
      throw e;
    }
  }

  /** A library that has started does not wait for the start of another library. */
  private Library library(Settings settings) throws ReflectiveOperationException {
    Library started = libraries.get(settings);
    return started != null ? started : startLibrary(settings);
  }

  /** One at a time, because Spring Boot sets up the logging of the whole process. */
  private synchronized Library startLibrary(Settings settings) throws ReflectiveOperationException {
    if (!libraries.containsKey(settings)) {
      libraries.put(settings, (Library) Class.forName(classes.get(settings.library()))
          .getConstructor(Settings.class).newInstance(settings));
    }
    return libraries.get(settings);
  }
}
