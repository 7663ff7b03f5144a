package bank;

import org.springframework.data.jpa.repository.JpaRepository;

/** The ledger of bank_a. */
public interface Entries extends JpaRepository<Entry, String> {}
