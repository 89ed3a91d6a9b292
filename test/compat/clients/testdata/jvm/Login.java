import java.lang.reflect.Proxy;
import org.apache.mesos.*;
import org.apache.mesos.Protos.*;

/**
 * Usage: Login MASTER PRINCIPAL SECRET
 *
 * Registers a framework with Mesos's driver, stops it, and prints any error and the driver's final
 * status for TestJavaLogin. A dynamic proxy avoids implementing every Scheduler callback.
 */
public class Login {
    public static void main(String[] args) {
        Scheduler scheduler = (Scheduler) Proxy.newProxyInstance(Login.class.getClassLoader(), new Class<?>[] {Scheduler.class},
            (self, method, params) -> {
                if (method.getName().equals("registered")) {
                    ((SchedulerDriver) params[0]).stop();
                } else if (method.getName().equals("error")) {
                    System.out.println(params[1]);
                }
                return null;
            });
        FrameworkInfo framework = FrameworkInfo.newBuilder().setUser("").setName("java").build();
        Credential login = Credential.newBuilder().setPrincipal(args[1]).setSecret(args[2]).build();
        System.out.println(new MesosSchedulerDriver(scheduler, framework, args[0], login).run());
    }
}
