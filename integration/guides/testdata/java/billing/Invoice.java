package billing;

import jakarta.persistence.*;

@Entity
@Table(name = "orders")
public class Invoice {
  @Id int id = 1;
  String item = "invoice";
}
