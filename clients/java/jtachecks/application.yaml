spring:
  profiles.default: gavel
  main.banner-mode: "off"
  main.web-application-type: none
  flyway.enabled: false
  jpa.properties.hibernate.cache.use_second_level_cache: false
  test.print-condition-evaluation-report: false
logging.level.root: "off"
