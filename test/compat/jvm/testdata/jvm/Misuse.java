import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Random;
import java.util.concurrent.CountDownLatch;
import org.apache.mesos.*;
import org.apache.mesos.Protos.*;

/**
 * Misuses the drivers in several ways, none of which may crash or hang the JVM. TestJavaMisuse
 * runs this program.
 *
 * Usage: Misuse MASTER
 */
public class Misuse {
    static final FrameworkInfo FRAMEWORK = FrameworkInfo.newBuilder().setUser("root").setName("misuse").build();

    public static void main(String[] args) throws Exception {
        final String master = args[0];
        for (SchedulerDriver driver : new SchedulerDriver[] {scheduler(new NoopScheduler(), master), stopped(master)}) {
            callAll(driver, SchedulerDriver.class);
        }
        callAll(new MesosExecutorDriver(new Drivers.WaitingExecutor()), ExecutorDriver.class);
        System.out.println("all methods called");

        throwInCallback(master);
        System.out.println("exception aborted only its own driver");

        leakDrivers(master);
        System.out.println("garbage collected");

        callConcurrently(master);
        System.out.println("concurrent calls done");

        // A driver must still work in a shutdown hook, while the JVM is exiting.
        final MesosSchedulerDriver last = scheduler(new NoopScheduler(), master);
        last.start();
        Runtime.getRuntime().addShutdownHook(new Thread() {
            public void run() {
                System.out.println("hook: " + last.stop() + " " + last.join());
            }
        });
        System.exit(0);
    }

    static MesosSchedulerDriver scheduler(Scheduler s, String master) {
        return new MesosSchedulerDriver(s, FRAMEWORK, master);
    }

    static MesosSchedulerDriver stopped(String master) {
        MesosSchedulerDriver driver = scheduler(new NoopScheduler(), master);
        driver.start();
        driver.stop();
        return driver;
    }

    /** Calls the methods of a driver that is not running, with valid arguments and with nulls. */
    static void callAll(Object driver, Class<?> type) throws Exception {
        for (Method m : type.getMethods()) {
            if (m.getName().equals("start") || m.getName().equals("run")) {
                continue;
            }
            Class<?>[] types = m.getParameterTypes();
            Object[] valid = new Object[types.length], nulls = new Object[types.length];
            for (int i = 0; i < types.length; i++) {
                valid[i] = validArgument(types[i]);
                nulls[i] = types[i].isPrimitive() ? valid[i] : null;
            }
            Object status = m.invoke(driver, valid);
            if (status == Status.DRIVER_RUNNING) {
                throw new Error(m + " returned DRIVER_RUNNING");
            }
            try {
                m.invoke(driver, nulls);
            } catch (InvocationTargetException e) {
                if (!(e.getCause() instanceof NullPointerException)) {
                    throw e;
                }
            }
        }
    }

    /** Returns a valid argument of the given type. */
    static Object validArgument(Class<?> type) throws Exception {
        if (type == boolean.class) {
            return true;
        } else if (type == byte[].class) {
            return new byte[1];
        } else if (Collection.class.isAssignableFrom(type)) {
            return new ArrayList<Object>();
        } else if (type == FrameworkInfo.class) {
            return FRAMEWORK;
        } else if (type == TaskStatus.class) {
            return TaskStatus.newBuilder().setTaskId((TaskID) validArgument(TaskID.class)).setState(TaskState.TASK_RUNNING).build();
        } else if (type.getSimpleName().endsWith("ID")) {
            Object builder = type.getMethod("newBuilder").invoke(null);
            builder.getClass().getMethod("setValue", String.class).invoke(builder, "none");
            return builder.getClass().getMethod("build").invoke(builder);
        }
        return type.getMethod("getDefaultInstance").invoke(null);
    }

    /** Checks that an exception in a callback aborts only that callback's driver. */
    static void throwInCallback(String master) throws Exception {
        final CountDownLatch registered = new CountDownLatch(1);
        SchedulerDriver good = scheduler(new NoopScheduler() {
            public void registered(SchedulerDriver d, FrameworkID id, MasterInfo m) {
                registered.countDown();
            }
        }, master);
        good.start();
        Status status = scheduler(new NoopScheduler() {
            public void registered(SchedulerDriver d, FrameworkID id, MasterInfo m) {
                throw new IllegalStateException("thrown on purpose");
            }
        }, master).run();
        registered.await();
        expect(status, Status.DRIVER_ABORTED);
        expect(good.reviveOffers(), Status.DRIVER_RUNNING);
        expect(good.stop(), Status.DRIVER_STOPPED);
    }

    /** Leaves drivers to the garbage collector without stopping them. Most are never started. */
    static void leakDrivers(String master) {
        for (int i = 0; i < 200; i++) {
            MesosSchedulerDriver driver = scheduler(new NoopScheduler(), master);
            if (i % 20 == 0) {
                driver.start();
                System.gc();
                System.runFinalization();
            }
        }
    }

    /** Makes random calls on shared drivers from many threads. */
    static void callConcurrently(final String master) throws Exception {
        List<Thread> threads = new ArrayList<>();
        for (int round = 0; round < 5; round++) {
            final MesosSchedulerDriver driver = scheduler(new NoopScheduler(), master);
            for (int i = 0; i < 6; i++) {
                final Random random = new Random(round * 6 + i);
                Thread t = new Thread() {
                    public void run() {
                        for (int call = 0; call < 200; call++) {
                            randomCall(driver, random.nextInt(200));
                        }
                        driver.abort();
                        driver.join();
                    }
                };
                t.start();
                threads.add(t);
            }
        }
        for (Thread t : threads) {
            t.join();
        }
    }

    /** Makes the call that a random number selects. Calls that stop the driver are rare. */
    static void randomCall(SchedulerDriver driver, int what) {
        switch (what) {
            case 0: driver.stop(true); break;
            case 1: driver.abort(); break;
            case 2: driver.stop(); break;
            default:
                switch (what % 5) {
                    case 0: driver.start(); break;
                    case 1: driver.reviveOffers(); break;
                    case 2: driver.killTask(TaskID.newBuilder().setValue("none").build()); break;
                    case 3: driver.reconcileTasks(Collections.<TaskStatus>emptyList()); break;
                    default: driver.declineOffer(OfferID.newBuilder().setValue("none").build()); break;
                }
        }
    }

    static void expect(Status got, Status want) {
        if (got != want) {
            throw new Error("status " + got + ", want " + want);
        }
    }

    static class NoopScheduler implements Scheduler {
        public void registered(SchedulerDriver driver, FrameworkID id, MasterInfo master) {}
        public void reregistered(SchedulerDriver driver, MasterInfo master) {}
        public void disconnected(SchedulerDriver driver) {}
        public void resourceOffers(SchedulerDriver driver, List<Offer> offers) {}
        public void offerRescinded(SchedulerDriver driver, OfferID id) {}
        public void statusUpdate(SchedulerDriver driver, TaskStatus status) {}
        public void frameworkMessage(SchedulerDriver driver, ExecutorID executor, SlaveID agent, byte[] data) {}
        public void slaveLost(SchedulerDriver driver, SlaveID id) {}
        public void executorLost(SchedulerDriver driver, ExecutorID executor, SlaveID agent, int status) {}
        public void error(SchedulerDriver driver, String message) {
            System.out.println("error " + message);
        }
    }
}
