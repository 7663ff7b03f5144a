# An application that had one database, and has added others.
spring:
  main.banner-mode: "off"
  datasource:
    url: ${JDBC_A}&currentSchema=${SCHEMA}
    hikari.minimum-idle: 0
  transaction.default-timeout: 5m
  jpa.properties:
    hibernate.cache.region.factory_class: jcache
    hibernate.javax.cache.missing_cache_strategy: create
logging.level.root: "off"
gavel:
  address: ${GAVEL_URL}
  independent: [audit]
  databases:
    bank_a:
      data-source: dataSource
    bank_b:
      url: ${JDBC_B}
      hikari:
        minimum-idle: 0
        maximum-pool-size: 7
    broken:
      data-source: broken
