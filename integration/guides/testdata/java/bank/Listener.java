package bank;

import jakarta.jms.*;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.Profile;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.messaging.handler.annotation.SendTo;
import org.springframework.stereotype.Component;
import org.springframework.transaction.annotation.Transactional;

/** Fails at the first delivery of each message. */
@Component
@Profile("jta")
class Listener {
  @Autowired Bank bank;

  @JmsListener(destination = "in")
  @SendTo("out")
  @Transactional
  public String receive(TextMessage message) throws JMSException {
    bank.transfer("alice", "bob", 1);
    if (!message.getJMSRedelivered()) throw new RuntimeException("first delivery");
    return message.getText();
  }
}
