gavel:
  address: ${GAVEL_URL}
  jta: true
  strict-pools: true
  plain-commit: true
  resources:
    bank_a: {url: "${JDBC_A}", primary: true}
    bank_b: {url: "${JDBC_B}"}
