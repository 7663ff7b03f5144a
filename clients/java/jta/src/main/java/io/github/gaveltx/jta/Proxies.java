package io.github.gaveltx.jta;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;

/** Makes proxies that are equal only to themselves. */
final class Proxies {
  private Proxies() {}

  static <T> T of(Class<? extends T> type, InvocationHandler handler) {
    InvocationHandler withIdentity = (proxy, method, args) -> switch (method.getName()) {
      case "equals" -> proxy == args[0];
      case "hashCode" -> System.identityHashCode(proxy);
      default -> handler.invoke(proxy, method, args);
    };
    return type.cast(Proxy.newProxyInstance(
        Proxies.class.getClassLoader(), new Class<?>[] {type}, withIdentity));
  }

  static Object forward(Object target, Method method, Object[] args) throws Throwable {
    try {
      return method.invoke(target, args);
    } catch (InvocationTargetException e) {
      throw e.getCause();
    }
  }
}
