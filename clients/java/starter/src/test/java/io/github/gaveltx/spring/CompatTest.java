package io.github.gaveltx.spring;

import static com.tngtech.archunit.lang.syntax.ArchRuleDefinition.noClasses;
import static org.junit.jupiter.api.Assertions.assertEquals;

import com.tngtech.archunit.base.DescribedPredicate;
import com.tngtech.archunit.core.domain.JavaClass;
import com.tngtech.archunit.core.domain.JavaClasses;
import com.tngtech.archunit.core.importer.ClassFileImporter;
import io.github.gaveltx.jta.GavelJta;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** Keeps the older modes of the JTA module and the starter in their folders src/main/compat. */
class CompatTest {
  private static final Path MODULES = Path.of(System.getProperty("basedir", "."), "..");
  private static final JavaClasses CLASSES = new ClassFileImporter().importUrls(
      Stream.of(GavelJta.class, Settings.class)
          .map(type -> type.getProtectionDomain().getCodeSource().getLocation()).toList());
  private static final DescribedPredicate<JavaClass> IN_COMPAT =
      DescribedPredicate.describe("are in compat", type -> {
        String file = type.getName().replaceAll("\\$.*", "").replace('.', '/') + ".java";
        return Stream.of("jta", "starter")
            .anyMatch(module -> Files.exists(MODULES.resolve(module + "/src/main/compat/" + file)));
      });

  @Test
  void eachOlderModeIsChosenInOneClass() {
    assertEquals(Set.of("DataSources LenientConnections", "EnlistingDataSource LenientRoutes",
            "JpaFactories ResourceLocalSessions"),
        CLASSES.stream().filter(IN_COMPAT.negate())
            .flatMap(type -> type.getDirectDependenciesFromSelf().stream())
            .filter(use -> IN_COMPAT.test(use.getTargetClass()))
            .map(use ->
                use.getOriginClass().getSimpleName() + " " + use.getTargetClass().getSimpleName())
            .collect(Collectors.toSet()));
  }

  @Test
  void currentCodeCallsOnlyConstructors() {
    noClasses().that(DescribedPredicate.not(IN_COMPAT)).should().callMethodWhere(
        DescribedPredicate.describe("is in compat", call -> IN_COMPAT.test(call.getTargetOwner())))
        .check(CLASSES);
  }
}
