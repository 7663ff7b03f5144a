import com.arjuna.ats.arjuna.common.ObjectStoreEnvironmentBean;
import com.arjuna.ats.arjuna.common.arjPropertyManager;
import com.arjuna.ats.arjuna.common.recoveryPropertyManager;
import com.arjuna.ats.arjuna.recovery.RecoveryManager;
import com.arjuna.ats.internal.arjuna.objectstore.hornetq.HornetqJournalEnvironmentBean;
import com.arjuna.ats.internal.arjuna.objectstore.hornetq.HornetqObjectStoreAdaptor;
import com.arjuna.ats.internal.jta.transaction.arjunacore.TransactionSynchronizationRegistryImple;
import com.arjuna.ats.jbossatx.jta.RecoveryManagerService;
import com.arjuna.ats.jta.common.jtaPropertyManager;
import com.arjuna.common.internal.util.propertyservice.BeanPopulator;
import io.agroal.api.AgroalDataSource;
import io.agroal.api.configuration.supplier.AgroalDataSourceConfigurationSupplier;
import io.agroal.narayana.NarayanaTransactionIntegration;
import jakarta.transaction.TransactionManager;
import java.sql.SQLException;
import java.util.List;
import javax.sql.DataSource;
import org.postgresql.xa.PGXADataSource;

/** Narayana with recovery, and with its log in the current directory. */
final class Narayana implements Worker.Line {
  private final RecoveryManagerService recovery = new RecoveryManagerService();
  private final TransactionManager manager;
  private int pools;

  Narayana(boolean hasJournal) throws Exception {
    arjPropertyManager.getCoreEnvironmentBean().setNodeIdentifier(Worker.NODE_NAME);
    jtaPropertyManager.getJTAEnvironmentBean().setXaRecoveryNodes(List.of(Worker.NODE_NAME));
    // Recovery runs in this process, so it needs no listener.
    arjPropertyManager.getCoordinatorEnvironmentBean().setTransactionStatusManagerEnable(false);
    recoveryPropertyManager.getRecoveryEnvironmentBean().setRecoveryListener(false);
    if (hasJournal) configureJournal();
    RecoveryManager.delayRecoveryManagerThread();
    recovery.create();
    manager = com.arjuna.ats.jta.TransactionManager.transactionManager();
  }

  private static void configureJournal() {
    HornetqJournalEnvironmentBean settings = BeanPopulator.getDefaultInstance(HornetqJournalEnvironmentBean.class);
    settings.setStoreDir("journal");
    // The default of 500 suits a spinning disk.
    settings.setBufferFlushesPerSecond(4000);
    // The decision is still synced. A lost delete only repeats a commit.
    settings.setSyncDeletes(false);
    settings.setAsyncIO(false);
    BeanPopulator.getDefaultInstance(ObjectStoreEnvironmentBean.class)
        .setObjectStoreType(HornetqObjectStoreAdaptor.class.getName());
  }

  @Override
  public Worker.Transfer connect(Worker.Target target) throws SQLException {
    boolean isFirst = pools == 0;
    DataSource a = openPool(target.urlA(), target.poolSize());
    DataSource b = openPool(target.urlB(), target.poolSize());
    // The first recovery scan must know both databases. The next scan comes two minutes later.
    if (isFirst) recovery.start();
    return Worker.newJtaTransfer(manager, a, b);
  }

  private DataSource openPool(String url, int size) throws SQLException {
    NarayanaTransactionIntegration integration = new NarayanaTransactionIntegration(
        manager, new TransactionSynchronizationRegistryImple(), "pool" + pools++, false, recovery);
    // Recovery opens its own connections. It would keep using a pooled connection that a crash has broken.
    return AgroalDataSource.from(new AgroalDataSourceConfigurationSupplier().connectionPoolConfiguration(pool -> pool
        .initialSize(size).maxSize(size).transactionIntegration(integration)
        .connectionFactoryConfiguration(driver -> driver.connectionProviderClass(PGXADataSource.class).jdbcUrl(url)
            .poolRecovery(false))));
  }
}
