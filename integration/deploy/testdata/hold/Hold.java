import io.github.gaveltx.TestCoordinator;
import java.io.IOException;
import java.util.Map;

/** Holds a coordinator until a line of input arrives. */
class Hold {
  public static void main(String[] args) throws IOException {
    var banks = Map.of("bank_a", System.getenv("BANK_A"), "bank_b", System.getenv("BANK_B"));
    var coordinator = TestCoordinator.start(banks, "app");
    System.out.println("run has started");
    System.in.read();
    Thread.currentThread().interrupt(); // A test's timeout does this.
    coordinator.close();
    coordinator.close();
    System.out.println("run has stopped");
  }
}
