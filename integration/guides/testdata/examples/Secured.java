import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;

/** Makes an empty transaction, with the settings of the environment. */
public final class Secured {
  public static void main(String[] args) throws Exception {
    Gavel.configure().plainCommit(false).build().transaction(Options.over("store"), tx -> null);
  }
}
