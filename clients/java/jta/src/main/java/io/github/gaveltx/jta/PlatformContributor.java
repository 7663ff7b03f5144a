package io.github.gaveltx.jta;

import java.sql.SQLException;
import java.util.Map;
import javax.sql.DataSource;
import org.hibernate.boot.registry.StandardServiceRegistryBuilder;
import org.hibernate.service.spi.ServiceContributor;

/**
 * Gives a Hibernate factory in JTA mode the platform of its DataSource, and gavel's {@link
 * SessionCoordinator}. It is public only for the service loader. A JtaPlatformProvider sees no
 * DataSource, so it could not choose among the managers of several application contexts.
 *
 * <p>It uses two names that Hibernate calls internal: the builder's getSettings, and NoJtaPlatform.
 */
public final class PlatformContributor implements ServiceContributor {
  private static final String PLATFORM = "hibernate.transaction.jta.platform";
  private static final String COORDINATOR = "hibernate.transaction.coordinator_class";

  @Override
  public void contribute(StandardServiceRegistryBuilder registry) {
    Map<String, Object> settings = registry.getSettings();
    choosePlatform(registry, settings);
    try {
      if (settings.get(PLATFORM) instanceof GavelJtaPlatform platform
          && SessionCoordinator.Builder.canReplace(settings.get(COORDINATOR))) {
        registry.applySetting(COORDINATOR, new SessionCoordinator.Builder(platform));
      }
    } catch (LinkageError e) {
      warnOfIncompatibility(e);
    }
  }

  /** Reports that the factory keeps Hibernate's own coordinator. */
  private static void warnOfIncompatibility(LinkageError cause) {
    System.getLogger("io.github.gaveltx").log(System.Logger.Level.WARNING, "gavel cannot see the "
        + "transactions of a Session in this version of Hibernate, so their local settings last "
        + "until the JTA transaction ends: use Hibernate 6.2 to 7.4 (" + cause + ")");
  }

  private static void choosePlatform(
      StandardServiceRegistryBuilder registry, Map<String, Object> settings) {
    Object platform = settings.get(PLATFORM);
    // Spring Boot sets NoJtaPlatform. The coordinator is "jta", or a class in the package jta.
    if (platform != null && !platform.getClass().getSimpleName().equals("NoJtaPlatform")
        || !String.valueOf(settings.get(COORDINATOR)).contains("jta")) {
      return;
    }
    Object value = settings.getOrDefault(
        "jakarta.persistence.jtaDataSource", settings.get("hibernate.connection.datasource"));
    try {
      if (value instanceof DataSource source && source.isWrapperFor(GavelJta.class)) {
        registry.applySetting(PLATFORM, new GavelJtaPlatform(source.unwrap(GavelJta.class)));
      }
    } catch (SQLException | RuntimeException e) {
      // The factory may belong to another transaction manager, so it must still start.
      System.getLogger("io.github.gaveltx").log(System.Logger.Level.WARNING, "Hibernate's "
          + "DataSource cannot unwrap: to use gavel, set " + PLATFORM + " to a GavelJtaPlatform",
          e);
    }
  }
}
