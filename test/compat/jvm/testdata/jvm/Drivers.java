import java.io.File;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.mesos.*;
import org.apache.mesos.Protos.*;

/**
 * A scheduler and an executor built on Mesos's old Java drivers. The scheduler launches TASKS
 * tasks, which finish once FILE exists, and exits when they all have. It prints its callbacks
 * so that TestJavaDrivers can follow its progress while killing the master and the agent.
 *
 * Usage: "Drivers scheduler MASTER TASKS FILE" or "Drivers executor".
 */
public class Drivers {
    public static void main(String[] args) {
        if (args[0].equals("executor")) {
            System.exit(new MesosExecutorDriver(new WaitingExecutor()).run() == Status.DRIVER_STOPPED ? 0 : 1);
        }
        FrameworkInfo framework = FrameworkInfo.newBuilder().setUser("").setName("drivers")
            .setFailoverTimeout(3600).setCheckpoint(true).build();
        TrackingScheduler scheduler = new TrackingScheduler(Integer.parseInt(args[2]), args[3]);
        Status status = new MesosSchedulerDriver(scheduler, framework, args[1]).run();
        System.out.println("ended " + status);
        System.exit(status == Status.DRIVER_STOPPED && scheduler.failed == null ? 0 : 1);
    }

    /** A scheduler that launches each task once and tracks its state. */
    static class TrackingScheduler implements Scheduler {
        final int tasks;
        final String file;
        final Map<String, TaskState> states = new HashMap<>();
        int launched, messagesReceived;
        String failed; // describes an unexpected state change; null if there was none

        TrackingScheduler(int tasks, String file) {
            this.tasks = tasks;
            this.file = file;
        }

        public void registered(SchedulerDriver driver, FrameworkID id, MasterInfo master) {
            System.out.println("registered");
        }

        public void reregistered(SchedulerDriver driver, MasterInfo master) {
            System.out.println("reregistered");
            driver.reconcileTasks(Collections.<TaskStatus>emptyList());
        }

        public void disconnected(SchedulerDriver driver) {
            System.out.println("disconnected");
        }

        public void resourceOffers(SchedulerDriver driver, List<Offer> offers) {
            for (Offer offer : offers) {
                List<TaskInfo> launch = new ArrayList<>();
                for (; launched < tasks; launched++) {
                    launch.add(TaskInfo.newBuilder().setName("waits").setTaskId(TaskID.newBuilder().setValue("t" + launched))
                        .setSlaveId(offer.getSlaveId()).setExecutor(executor())
                        .setData(com.google.protobuf.ByteString.copyFromUtf8(file))
                        .addResources(resource("cpus", 0.1)).addResources(resource("mem", 16)).build());
                }
                driver.launchTasks(Collections.singletonList(offer.getId()), launch, Filters.newBuilder().setRefuseSeconds(1).build());
            }
        }

        static ExecutorInfo executor() {
            String java = System.getProperty("java.home") + "/bin/java -Xmx64m -cp " + System.getProperty("java.class.path");
            return ExecutorInfo.newBuilder().setExecutorId(ExecutorID.newBuilder().setValue("waiting"))
                // The agent sets MESOS_NATIVE_JAVA_LIBRARY for the executor.
                .setCommand(CommandInfo.newBuilder().setValue("exec " + java + " Drivers executor"))
                .addResources(resource("cpus", 0.1)).addResources(resource("mem", 256)).build();
        }

        static Resource resource(String name, double amount) {
            return Resource.newBuilder().setName(name).setType(Value.Type.SCALAR).setScalar(Value.Scalar.newBuilder().setValue(amount)).build();
        }

        public void statusUpdate(SchedulerDriver driver, TaskStatus status) {
            String id = status.getTaskId().getValue();
            TaskState before = states.put(id, status.getState());
            if (status.getState() == before) {
                return; // the answer to a reconciliation
            }
            System.out.println(id + " " + status.getState() + " " + status.getMessage());
            // States numbered above TASK_FINISHED count as failures, except 6 (TASK_STAGING).
            if (before == TaskState.TASK_FINISHED
                || status.getState().getNumber() > TaskState.TASK_FINISHED.getNumber() && status.getState().getNumber() != 6) {
                failed = id + " " + before + " " + status.getState();
                driver.abort();
            }
            // Test messages in both directions: the executor replies "hello back".
            if (all(TaskState.TASK_RUNNING)) {
                System.out.println("all run");
                driver.sendFrameworkMessage(ExecutorID.newBuilder().setValue("waiting").build(), status.getSlaveId(), "hello".getBytes());
            }
            stopWhenDone(driver);
        }

        boolean all(TaskState state) {
            return states.size() == tasks && Collections.frequency(new ArrayList<>(states.values()), state) == tasks;
        }

        void stopWhenDone(SchedulerDriver driver) {
            if (messagesReceived > 0 && all(TaskState.TASK_FINISHED)) {
                System.out.println("all finished");
                driver.stop();
            }
        }

        public void frameworkMessage(SchedulerDriver driver, ExecutorID executor, SlaveID agent, byte[] data) {
            System.out.println("message " + new String(data));
            messagesReceived++;
            stopWhenDone(driver);
        }

        public void offerRescinded(SchedulerDriver driver, OfferID id) {}

        public void slaveLost(SchedulerDriver driver, SlaveID id) {
            System.out.println("agent lost");
        }

        public void executorLost(SchedulerDriver driver, ExecutorID executor, SlaveID agent, int status) {
            System.out.println("executor lost " + status);
        }

        public void error(SchedulerDriver driver, String message) {
            System.out.println("error " + message);
        }
    }

    /** An executor that finishes each task once the file named in the task's data exists. */
    static class WaitingExecutor implements Executor {
        public void registered(ExecutorDriver driver, ExecutorInfo executor, FrameworkInfo framework, SlaveInfo agent) {
            System.out.println("registered");
        }

        public void reregistered(ExecutorDriver driver, SlaveInfo agent) {
            System.out.println("reregistered");
        }

        public void disconnected(ExecutorDriver driver) {
            System.out.println("disconnected");
        }

        public void launchTask(final ExecutorDriver driver, final TaskInfo task) {
            send(driver, task, TaskState.TASK_RUNNING);
            new Thread() {
                public void run() {
                    File file = new File(task.getData().toStringUtf8());
                    while (!file.exists()) {
                        try {
                            sleep(50);
                        } catch (InterruptedException e) {
                            return;
                        }
                    }
                    send(driver, task, TaskState.TASK_FINISHED);
                }
            }.start();
        }

        static void send(ExecutorDriver driver, TaskInfo task, TaskState state) {
            driver.sendStatusUpdate(TaskStatus.newBuilder().setTaskId(task.getTaskId()).setState(state).build());
        }

        public void frameworkMessage(ExecutorDriver driver, byte[] data) {
            driver.sendFrameworkMessage((new String(data) + " back").getBytes());
        }

        public void killTask(ExecutorDriver driver, TaskID id) {}

        public void shutdown(ExecutorDriver driver) {
            System.out.println("shutdown");
        }

        public void error(ExecutorDriver driver, String message) {
            System.out.println("error " + message);
        }
    }
}
