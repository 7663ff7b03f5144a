gavel:
  address: ${GAVEL_URL}
  resources:
    bank_a:
      url: ${JDBC_A}
    bank_b:
      url: ${JDBC_B}
