server: {address: 127.0.0.1, port: "${SERVICE_PORT}"}
spring:
  flyway.enabled: false
  activemq.broker-url: vm://guides?broker.persistent=false&broker.useJmx=false
  jpa.properties:
    hibernate.integration.envers.enabled: false
---
spring.config.activate.on-profile: java
spring.autoconfigure.exclude: org.springframework.boot.autoconfigure.jms.activemq.ActiveMQAutoConfiguration
# {{java.md: databases:}}
---
spring.config.activate.on-profile: jta
# {{java.md: databases:}}
# {{jta.md: gavel.independent}}
