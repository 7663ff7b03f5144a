package driver.jpa;

import driver.Settings;

/** Spring Data JPA with Hibernate in JTA mode. */
public final class JtaLibrary extends JpaLibrary {
  public JtaLibrary(Settings settings) {
    super(settings, true);
  }
}
