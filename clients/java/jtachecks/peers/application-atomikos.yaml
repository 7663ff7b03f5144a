spring.main.sources: bank.Atomikos
