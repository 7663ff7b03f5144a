package driver.jpa;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.Table;

/** A row of acct, at either bank. */
@Entity
@Table(name = "acct")
public class Account {
  @Id String id;
  long bal;
}
