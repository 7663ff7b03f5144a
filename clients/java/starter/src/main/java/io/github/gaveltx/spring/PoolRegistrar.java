package io.github.gaveltx.spring;

import com.zaxxer.hikari.HikariDataSource;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.context.annotation.ImportBeanDefinitionRegistrar;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotationMetadata;
import org.springframework.util.ReflectionUtils;

/** Declares a pool for each resource with a url, before Boot looks for DataSource beans. */
final class PoolRegistrar implements ImportBeanDefinitionRegistrar {
  private final Environment environment;

  PoolRegistrar(Environment environment) {
    this.environment = environment;
  }

  @Override
  public void registerBeanDefinitions(
      AnnotationMetadata metadata, BeanDefinitionRegistry registry) {
    boolean bootHasPool = environment.containsProperty("spring.datasource.url");
    new Settings(environment).databases.forEach((name, resource) -> {
      if (resource.url() == null) {
        return;
      }
      if (bootHasPool && resource.primary()) {
        throw new IllegalStateException("gavel.databases." + name
            + ".primary would replace spring.datasource.url: set only one of them");
      }
      // Spring's AOT step cannot generate code for a lambda.
      RootBeanDefinition pool = new RootBeanDefinition(PoolRegistrar.class);
      pool.setTargetType(HikariDataSource.class);
      pool.setResolvedFactoryMethod(ReflectionUtils.findMethod(
          PoolRegistrar.class, "newPool", String.class, Environment.class));
      pool.setUniqueFactoryMethodName("newPool");
      pool.getConstructorArgumentValues().addIndexedArgumentValue(0, name);
      pool.setAutowireMode(RootBeanDefinition.AUTOWIRE_CONSTRUCTOR);
      pool.setPrimary(resource.primary());
      // A default candidate would silently take the place of Boot's pool.
      pool.setDefaultCandidate(!bootHasPool);
      registry.registerBeanDefinition(name, pool);
    });
  }

  static HikariDataSource newPool(String name, Environment environment) {
    GavelProperties.Resource resource = new Settings(environment).databases.get(name);
    HikariDataSource pool = new HikariDataSource();
    pool.setPoolName(name);
    pool.setJdbcUrl(resource.url());
    pool.setUsername(resource.username());
    pool.setPassword(resource.password());
    Binder.get(environment).bind(
        ConfigurationPropertyName.adapt("gavel.databases." + name + ".hikari", '.'),
        Bindable.ofInstance(pool));
    return pool;
  }
}
