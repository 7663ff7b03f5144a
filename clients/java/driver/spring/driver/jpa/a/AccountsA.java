package driver.jpa.a;

import driver.jpa.Account;
import org.springframework.data.repository.CrudRepository;

/** The accounts of bank_a. */
public interface AccountsA extends CrudRepository<Account, String> {}
