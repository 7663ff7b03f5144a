gavel:
  address: ${GAVEL_URL}
  databases:
    bank_a: {url: "${JDBC_A}", primary: true}
    bank_b: {url: "${JDBC_B}"}
