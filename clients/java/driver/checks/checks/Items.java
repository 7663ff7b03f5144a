package checks;

import org.springframework.data.repository.CrudRepository;

/** The items of bank_a. */
public interface Items extends CrudRepository<Item, String> {}
