package io.github.gaveltx;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.io.InputStream;
import java.lang.invoke.MethodHandle;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.SQLException;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.postgresql.core.BaseConnection;
import org.postgresql.core.TransactionState;

/** Removes each internal name of pgjdbc in turn. */
class SessionTest {
  /** Loads a copy of the client whose Session asks for a misspelled name. */
  private static final class RenamingLoader extends ClassLoader {
    private final String removed;

    RenamingLoader(String removed) {
      super(SessionTest.class.getClassLoader());
      this.removed = removed;
    }

    @Override
    protected Class<?> loadClass(String name, boolean resolve) throws ClassNotFoundException {
      if (!name.startsWith("io.github.gaveltx.") || findLoadedClass(name) != null) {
        return super.loadClass(name, resolve);
      }
      try (InputStream file = getResourceAsStream(name.replace('.', '/') + ".class")) {
        byte[] code = new String(file.readAllBytes(), ISO_8859_1)
            .replace(removed, misspellName(removed)).getBytes(ISO_8859_1);
        return defineClass(name, code, 0, code.length);
      } catch (IOException e) {
        throw new ClassNotFoundException(name, e);
      }
    }
  }

  private static String misspellName(String name) {
    return name.substring(0, name.length() - 1) + "_";
  }

  @ParameterizedTest
  @ValueSource(strings = {"core/BaseConnection", "getTransactionState", "core/TransactionState",
      "IDLE", "FAILED"})
  void versionWithoutANameIsRefused(String name) throws Exception {
    Object metaData = Proxy.newProxyInstance(getClass().getClassLoader(),
        new Class<?>[] {DatabaseMetaData.class},
        (proxy, method, args) -> method.getName().equals("getDriverName") ? "pgjdbc" : "99.0");
    Connection driver = (Connection) Proxy.newProxyInstance(getClass().getClassLoader(),
        new Class<?>[] {BaseConnection.class},
        (proxy, method, args) -> switch (method.getName()) {
          case "isWrapperFor" -> true;
          case "getTransactionState" -> TransactionState.IDLE;
          case "getMetaData" -> metaData;
          default -> proxy;
        });
    assertTrue(Session.of(driver, "PostgreSQL").isIdle());
    Class<?> copy = new RenamingLoader(name).loadClass(Session.class.getName());
    MethodHandle of = MethodHandles.privateLookupIn(copy, MethodHandles.lookup())
        .findStatic(copy, "of", MethodType.methodType(copy, Connection.class, String.class));
    String message =
        assertThrows(SQLException.class, () -> of.invoke(driver, "PostgreSQL")).getMessage();
    assertTrue(message.contains("pgjdbc 99.0, which lacks"), message);
    assertTrue(message.replace('.', '/').contains(misspellName(name)), message);
  }
}
