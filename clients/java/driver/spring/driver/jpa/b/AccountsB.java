package driver.jpa.b;

import driver.jpa.Account;
import org.springframework.data.repository.CrudRepository;

/** The accounts of bank_b. */
public interface AccountsB extends CrudRepository<Account, String> {}
