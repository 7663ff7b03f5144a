package bank;

import javax.sql.DataSource;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;

@Service
class Bank {
  private final JdbcTemplate a;
  private final JdbcTemplate b;

  // {{java.md: public void transfer}}
}
