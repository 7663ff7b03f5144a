package bank;

import java.lang.reflect.Method;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.autoconfigure.jdbc.AutoConfigureTestDatabase;
import org.springframework.boot.test.autoconfigure.jdbc.AutoConfigureTestDatabase.Replace;
import org.springframework.boot.test.autoconfigure.orm.jpa.DataJpaTest;
import org.springframework.context.annotation.Import;
import org.springframework.test.context.TestContextManager;

// {{java.md: @DataJpaTest}}

/** Runs a test with the guide's annotations, as JUnit would. */
@Import(Bank.class)
public class Slice extends BankTest {
  @Autowired Bank bank;
  @Autowired Orders orders;

  public void test() {
    bank.transfer("alice", "bob", 30);
    orders.saveAndFlush(new Order());
    System.out.println("orders in the test: " + orders.count());
  }

  public static void main(String[] args) throws Exception {
    Slice slice = new Slice();
    Method test = Slice.class.getMethod("test");
    TestContextManager spring = new TestContextManager(Slice.class);
    spring.prepareTestInstance(slice);
    spring.beforeTestMethod(slice, test);
    slice.test();
    spring.afterTestMethod(slice, test, null);
  }
}
