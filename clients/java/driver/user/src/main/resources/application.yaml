gavel:
  address: ${GAVEL_URL}
  databases:
    bank_a:
      url: ${JDBC_A}
    bank_b:
      url: ${JDBC_B}
