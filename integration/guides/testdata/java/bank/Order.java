package bank;

import jakarta.persistence.*;

@Entity(name = "orders")
class Order {
  @Id int id = 1;
  String item = "book";

  String id() {
    return String.valueOf(id);
  }

  byte[] toJson() {
    return new byte[] {'{', '}'};
  }
}
