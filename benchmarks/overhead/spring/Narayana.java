package overhead;

import com.arjuna.ats.arjuna.common.CoreEnvironmentBeanException;
import com.arjuna.ats.arjuna.common.arjPropertyManager;
import com.arjuna.ats.internal.jta.transaction.arjunacore.TransactionSynchronizationRegistryImple;
import com.arjuna.ats.jta.TransactionManager;
import com.arjuna.ats.jta.UserTransaction;
import io.agroal.api.AgroalDataSource;
import io.agroal.api.configuration.supplier.AgroalDataSourceConfigurationSupplier;
import io.agroal.narayana.NarayanaTransactionIntegration;
import java.sql.SQLException;
import org.postgresql.xa.PGXADataSource;
import org.springframework.context.annotation.Bean;
import org.springframework.transaction.jta.JtaTransactionManager;

/** The beans that run the worker under Narayana, with an Agroal pool of XA connections. */
class Narayana {
  @Bean
  JtaTransactionManager transactionManager() throws CoreEnvironmentBeanException {
    arjPropertyManager.getCoreEnvironmentBean().setNodeIdentifier("overhead");
    // Only a recovery manager in another process needs this listener.
    arjPropertyManager.getCoordinatorEnvironmentBean().setTransactionStatusManagerEnable(false);
    var manager = new JtaTransactionManager(
        UserTransaction.userTransaction(), TransactionManager.transactionManager());
    manager.setTransactionSynchronizationRegistry(new TransactionSynchronizationRegistryImple());
    return manager;
  }

  @Bean
  AgroalDataSource dataSource(JtaTransactionManager manager) throws SQLException {
    var integration = new NarayanaTransactionIntegration(
        manager.getTransactionManager(), manager.getTransactionSynchronizationRegistry());
    return AgroalDataSource.from(new AgroalDataSourceConfigurationSupplier()
        .connectionPoolConfiguration(pool -> pool.maxSize(1).transactionIntegration(integration)
            .connectionFactoryConfiguration(driver -> driver
                .connectionProviderClass(PGXADataSource.class)
                .jdbcUrl(Worker.readJdbcUrl("BANK_A")))));
  }
}
