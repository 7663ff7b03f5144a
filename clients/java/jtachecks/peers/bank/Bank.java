package bank;

import jakarta.persistence.EntityManager;
import jakarta.persistence.PersistenceContext;
import java.util.ArrayList;
import java.util.List;
import javax.sql.DataSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.jpa.EntityManagerFactoryBuilder;
import org.springframework.context.ApplicationEventPublisher;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.event.TransactionalEventListener;

/** An application for any JTA manager. Boot creates the factory of bank_a. */
@EnableAutoConfiguration
@Import(Bank.SecondBank.class)
public class Bank {
  @Autowired private Entries first;
  @PersistenceContext(unitName = "second") private EntityManager second;
  @Autowired private ApplicationEventPublisher events;
  private final List<String> confirmed = new ArrayList<>();

  static class SecondBank {
    @Bean(defaultCandidate = false)
    LocalContainerEntityManagerFactoryBean second(
        EntityManagerFactoryBuilder builder, @Qualifier("bank_b") DataSource bank) {
      return builder.dataSource(bank).packages("bank").persistenceUnit("second").jta(true).build();
    }
  }

  @Transactional
  public void book(String transfer, Runnable then) {
    first.save(new Entry(transfer));
    second.persist(new Entry(transfer));
    events.publishEvent(new Entry(transfer));
    then.run();
  }

  @Transactional(propagation = Propagation.REQUIRES_NEW)
  public void bookSeparately(String transfer) {
    book(transfer, () -> {});
  }

  @jakarta.transaction.Transactional(jakarta.transaction.Transactional.TxType.NOT_SUPPORTED)
  public void runOutside(Runnable work) {
    work.run();
  }

  @Transactional(propagation = Propagation.MANDATORY)
  public void flush() {
    first.flush();
    second.flush();
  }

  @TransactionalEventListener
  public void confirm(Entry entry) {
    confirmed.add(entry.transfer);
  }

  public boolean isConfirmed(String transfer) {
    return confirmed.contains(transfer);
  }
}
