package io.github.gaveltx;

import java.io.IOException;
import java.io.InputStream;
import java.io.InterruptedIOException;
import java.io.RandomAccessFile;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.TreeMap;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A real coordinator for an application's tests. It is a {@code gavel dev} process on a free port
 * of 127.0.0.1, which runs until it is closed or this JVM ends. Only one coordinator can serve a
 * database at a time. The binary comes from the artifact {@code gavel-bin}, or from the PATH.
 *
 * <pre>{@code
 * try (var coordinator = TestCoordinator.start(Map.of("bank_a", adminA, "bank_b", adminB))) {
 *   Gavel gavel = Gavel.configure().address(coordinator.url()).build();
 * }
 * }</pre>
 */
public final class TestCoordinator implements AutoCloseable {
  private static final int START_SECONDS = 120;
  private static final int STOP_SECONDS = 60;
  private static final int POLL_MILLIS = 20;
  private static final int MAX_OUTPUT_BYTES = 64 << 10;
  private static final Pattern READY = Pattern.compile("(?ms)export GAVEL_URL=(\\S+).*^ready in");

  /** The program that all coordinators of this JVM run. The class's monitor guards it. */
  private static String binary;

  private final RandomAccessFile output;
  private final Process process;
  private final String url;
  private boolean closed;

  /**
   * Sets up test databases, and returns when the coordinator serves them.
   *
   * @param resources has the URL of each database by resource name, with the login of an
   *     administrator. A JDBC URL may have libpq's parameters, loggerLevel and currentSchema.
   * @param applications are the roles with which the application logs in. They default to the roles
   *     of the URLs.
   * @throws IllegalArgumentException if there are no resources
   * @throws UncheckedIOException if the binary is missing or the thread is interrupted. It is also
   *     thrown, with gavel's output, if gavel fails or is not ready within 120 seconds.
   */
  public static TestCoordinator start(Map<String, String> resources, String... applications) {
    if (resources.isEmpty()) {
      throw new IllegalArgumentException("resources must name at least one database");
    }
    try {
      return new TestCoordinator(buildCommand(resources, applications));
    } catch (IOException e) {
      throw new UncheckedIOException(e.getMessage(), e);
    }
  }

  private TestCoordinator(ProcessBuilder command) throws IOException {
    // A pipe would need a reader thread, and would break gavel's shutdown after the JVM has ended.
    Path file = Files.createTempFile("gavel-dev-", ".log");
    output = new RandomAccessFile(file.toFile(), "r");
    try {
      process = command.redirectErrorStream(true).redirectOutput(file.toFile()).start();
    } catch (IOException e) {
      output.close();
      throw new IOException("gavel dev could not run (" + e.getMessage() + "); add the artifact "
          + "gavel-bin with the classifier " + detectPlatform() + ", or put gavel on the PATH", e);
    } finally {
      Files.delete(file);
    }
    try {
      url = awaitReady();
    } catch (IOException e) {
      try (output) {
        terminateProcess();
      }
      throw e;
    }
  }

  /** Returns the HTTP address, for {@link Gavel.Builder#address} or the property gavel.address. */
  public String url() {
    return url;
  }

  /**
   * Stops the coordinator, and waits for it. Further calls have no effect.
   *
   * @throws UncheckedIOException with gavel's output if gavel has failed, or does not stop within
   *     60 seconds
   */
  @Override
  public synchronized void close() {
    if (closed) {
      return;
    }
    closed = true;
    try (output) {
      terminateProcess();
      if (process.exitValue() != 0) {
        throw describeFailure("exited with status " + process.exitValue());
      }
    } catch (IOException e) {
      throw new UncheckedIOException(e.getMessage(), e);
    }
  }

  private String awaitReady() throws IOException {
    long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(START_SECONDS);
    try {
      while (!process.waitFor(POLL_MILLIS, TimeUnit.MILLISECONDS)) {
        Matcher ready = READY.matcher(readTail());
        if (ready.find()) {
          return ready.group(1);
        }
        if (System.nanoTime() - deadline > 0) {
          throw describeFailure("was not ready within " + START_SECONDS + " seconds");
        }
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new InterruptedIOException("the start of gavel dev was interrupted");
    }
    throw describeFailure("exited with status " + process.exitValue());
  }

  /** Also waits in an interrupted thread, so the next test finds the databases free. */
  private void terminateProcess() throws IOException {
    process.getOutputStream().close();
    if (process.onExit().completeOnTimeout(null, STOP_SECONDS, TimeUnit.SECONDS).join() == null) {
      process.destroyForcibly().onExit().join();
    }
  }

  private IOException describeFailure(String event) throws IOException {
    return new IOException("gavel dev " + event + ":\n" + readTail());
  }

  private String readTail() throws IOException {
    long length = output.length();
    byte[] tail = new byte[(int) Math.min(length, MAX_OUTPUT_BYTES)];
    output.seek(length - tail.length);
    output.readFully(tail);
    return new String(tail, StandardCharsets.UTF_8);
  }

  private static ProcessBuilder buildCommand(Map<String, String> resources, String[] applications)
      throws IOException {
    ProcessBuilder builder = new ProcessBuilder(
        findBinary(), "dev", "--grpc=127.0.0.1:0", "--http=127.0.0.1:0", "--watch-stdin");
    // The application's GAVEL_ variables describe another coordinator.
    builder.environment().keySet().removeIf(name -> name.startsWith("GAVEL_"));
    int index = 0;
    // The order of Map.of differs between runs.
    for (String name : new TreeMap<>(resources).keySet()) {
      String url = Objects.requireNonNull(resources.get(name), "resource " + name + " has no URL");
      // Other users can read a command line, and the URL may contain a password.
      String variable = "ADMIN_URL_" + index++;
      builder.environment().put(variable, url);
      builder.command().add("--resource=" + name + "=env:" + variable);
    }
    for (String role : applications) {
      builder.command().add("--application=" + role);
    }
    return builder;
  }

  private static synchronized String findBinary() throws IOException {
    if (binary == null) {
      String name = "gavel-bin/" + detectPlatform() + "/gavel";
      try (InputStream packed = TestCoordinator.class.getClassLoader().getResourceAsStream(name)) {
        binary = packed == null ? "gavel" : extractBinary(packed).toString();
      }
    }
    return binary;
  }

  private static Path extractBinary(InputStream packed) throws IOException {
    Path directory = Files.createTempDirectory("gavel-bin-");
    Path file = directory.resolve("gavel");
    directory.toFile().deleteOnExit();
    file.toFile().deleteOnExit();
    Files.copy(packed, file);
    return Files.setPosixFilePermissions(file, PosixFilePermissions.fromString("rwx------"));
  }

  /** Returns the artifact's classifier for this machine. */
  private static String detectPlatform() {
    String os = System.getProperty("os.name").toLowerCase(Locale.ROOT).replace("mac os x", "osx");
    return os + "-"
        + System.getProperty("os.arch").replace("amd64", "x86_64").replace("aarch64", "aarch_64");
  }
}
