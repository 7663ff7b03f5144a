package bank;

import billing.*;
import io.github.gaveltx.Message;
import io.github.gaveltx.Options;
import io.github.gaveltx.spring.*;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.*;

/** Runs one step for each request. */
@RestController
class Steps {
  @Autowired Bank bank;
  @Autowired Orders orders;
  @Autowired Invoices invoices;
  @Autowired GavelOutbox outbox;
  @Autowired GavelTransactionManager manager;
  @Autowired(required = false) JmsTemplate jms;

  @PostMapping("/transfer")
  public void transfer() {
    bank.transfer("alice", "bob", 30);
  }

  @PostMapping("/once")
  public void transferOnce(String requestId) {
    // {{java.md: withIdempotencyKey}}
  }

  @PostMapping("/jpa")
  @Transactional
  public void saveBoth() {
    orders.save(new Order());
    invoices.save(new Invoice());
  }

  @PostMapping("/pay")
  // {{jta.md: outbox.publish}}

  @PostMapping("/send")
  @Transactional
  public void sendAndTransfer(String text) {
    jms.convertAndSend("in", text);
    transfer();
  }

  @PostMapping("/receive")
  public Object receive() {
    return jms.receiveAndConvert("out");
  }
}
