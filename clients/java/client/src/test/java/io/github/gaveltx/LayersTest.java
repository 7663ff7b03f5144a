package io.github.gaveltx;

import static com.tngtech.archunit.lang.syntax.ArchRuleDefinition.classes;
import static com.tngtech.archunit.lang.syntax.ArchRuleDefinition.noClasses;

import com.tngtech.archunit.base.DescribedPredicate;
import com.tngtech.archunit.core.domain.JavaClass;
import com.tngtech.archunit.core.domain.JavaClasses;
import com.tngtech.archunit.core.importer.ClassFileImporter;
import com.tngtech.archunit.lang.ArchCondition;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Checks the dependencies between the folders of src/main. */
class LayersTest {
  private static final Path MAIN = Path.of(System.getProperty("basedir", "."), "src", "main");
  private static final JavaClasses CLASSES = new ClassFileImporter()
      .importUrl(Gavel.class.getProtectionDomain().getCodeSource().getLocation());

  private static DescribedPredicate<JavaClass> areIn(String... layers) {
    return DescribedPredicate.describe("are in " + List.of(layers), type -> {
      String file = type.getName().replaceAll("\\$.*", "").replace('.', '/') + ".java";
      return Stream.of(layers).anyMatch(layer -> Files.exists(MAIN.resolve(layer).resolve(file)));
    });
  }

  @ParameterizedTest
  @CsvSource({"transport, libraries core postgres mysql", "libraries, core postgres mysql",
      "core, postgres mysql", "postgres, mysql", "mysql, postgres"})
  void dependenciesPointDown(String layer, String forbidden) {
    noClasses().that(areIn(layer))
        .should().dependOnClassesThat(areIn(forbidden.split(" "))).check(CLASSES);
  }

  @Test
  void lowerLayersKnowNoTransaction() {
    noClasses().that(areIn("transport", "libraries")).should().dependOnClassesThat()
        .belongToAnyOf(Gavel.class, Transaction.class, Lock.class, Part.class).check(CLASSES);
  }

  @Test
  void publicApiHasItsOwnFolder() {
    classes().that().areTopLevelClasses().and().arePublic()
        .should(ArchCondition.from(areIn("java"))).check(CLASSES);
  }

  @Test
  void eachLibraryHasOneUser() {
    Map.of("org.postgresql..", Session.class, "com.fasterxml..", Json.class).forEach(
        (library, user) -> noClasses().that().doNotBelongToAnyOf(user)
            .should().dependOnClassesThat().resideInAPackage(library).check(CLASSES));
  }
}
