package bank;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;

/** A row of the ledger, at either bank. */
@Entity(name = "ledger")
public class Entry {
  @Id String transfer;

  protected Entry() {}

  public Entry(String transfer) {
    this.transfer = transfer;
  }
}
