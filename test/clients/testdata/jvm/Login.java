import java.lang.reflect.Proxy;
import org.apache.mesos.*;
import org.apache.mesos.Protos.*;

/** Login MASTER PRINCIPAL SECRET registers a framework with Mesos's driver, and ends it. */
public class Login {
    public static void main(String[] args) {
        Scheduler scheduler = (Scheduler) Proxy.newProxyInstance(Login.class.getClassLoader(), new Class<?>[] {Scheduler.class},
            (self, method, with) -> {
                if (method.getName().equals("registered")) {
                    ((SchedulerDriver) with[0]).stop();
                } else if (method.getName().equals("error")) {
                    System.out.println(with[1]);
                }
                return null;
            });
        FrameworkInfo framework = FrameworkInfo.newBuilder().setUser("").setName("java").build();
        Credential login = Credential.newBuilder().setPrincipal(args[1]).setSecret(args[2]).build();
        System.out.println(new MesosSchedulerDriver(scheduler, framework, args[0], login).run());
    }
}
