spring.transaction.default-timeout: 120s
gavel:
  address: ${GAVEL_URL}
  databases:
    bank_a: {url: "${JDBC_A}", primary: true, hikari.minimum-idle: 0}
    bank_b: {url: "${JDBC_B}", hikari.minimum-idle: 0}
