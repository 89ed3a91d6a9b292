import com.google.protobuf.ByteString;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import org.apache.mesos.*;
import org.apache.mesos.Protos.*;

/**
 * A framework for TestJavaExecutor that sums squares in a custom Java executor. Each task
 * handles a part of the numbers. The scheduler prints the sum, or the reason why a task failed.
 *
 * Usage: Squares scheduler MASTER MEMORY COMMAND
 *
 * COMMAND must start a JVM with the arguments "Squares executor". With the additional argument
 * "greedy", the executor allocates memory until it is killed. MEMORY is the total memory of the
 * executor and its tasks, in MiB.
 */
public class Squares implements Scheduler {
    static final int PARTS = 3, NUMBERS = 3000, TASK_MEMORY = 8;

    final int memory;
    final String command;
    int launched, finished;
    long sum;

    Squares(int memory, String command) {
        this.memory = memory;
        this.command = command;
    }

    public static void main(String[] args) {
        if (args[0].equals("executor")) {
            System.exit(new MesosExecutorDriver(new SumExecutor(args.length > 1)).run() == Status.DRIVER_STOPPED ? 0 : 1);
        }
        FrameworkInfo framework = FrameworkInfo.newBuilder().setUser("").setName("squares").build();
        Status status = new MesosSchedulerDriver(new Squares(Integer.parseInt(args[2]), args[3]), framework, args[1]).run();
        System.exit(status == Status.DRIVER_STOPPED ? 0 : 1);
    }

    public void resourceOffers(SchedulerDriver driver, List<Offer> offers) {
        for (Offer offer : offers) {
            List<TaskInfo> launch = new ArrayList<>();
            for (; launched < PARTS; launched++) {
                launch.add(TaskInfo.newBuilder().setName("squares").setTaskId(TaskID.newBuilder().setValue("part-" + launched))
                    .setSlaveId(offer.getSlaveId()).setExecutor(ExecutorInfo.newBuilder()
                        .setExecutorId(ExecutorID.newBuilder().setValue("adding"))
                        .setCommand(CommandInfo.newBuilder().setValue("exec " + command))
                        .addResources(resource("cpus", 1)).addResources(resource("mem", memory - PARTS * TASK_MEMORY)))
                    .setData(ByteString.copyFromUtf8("" + launched))
                    .addResources(resource("cpus", 0.1)).addResources(resource("mem", TASK_MEMORY)).build());
            }
            driver.launchTasks(Collections.singletonList(offer.getId()), launch);
        }
    }

    static Resource resource(String name, double amount) {
        return Resource.newBuilder().setName(name).setType(Value.Type.SCALAR).setScalar(Value.Scalar.newBuilder().setValue(amount)).build();
    }

    public void statusUpdate(SchedulerDriver driver, TaskStatus status) {
        switch (status.getState()) {
            case TASK_STAGING: case TASK_STARTING: case TASK_RUNNING:
                return;
            case TASK_FINISHED:
                sum += Long.parseLong(status.getData().toStringUtf8());
                if (++finished == PARTS) {
                    System.out.println("sum " + sum);
                    driver.stop();
                }
                return;
            default:
                System.out.println(status.getState() + " " + status.getReason() + " " + status.getMessage());
                driver.stop();
        }
    }

    public void registered(SchedulerDriver driver, FrameworkID id, MasterInfo master) {}

    public void reregistered(SchedulerDriver driver, MasterInfo master) {}

    public void disconnected(SchedulerDriver driver) {}

    public void offerRescinded(SchedulerDriver driver, OfferID id) {}

    public void frameworkMessage(SchedulerDriver driver, ExecutorID executor, SlaveID agent, byte[] data) {}

    public void slaveLost(SchedulerDriver driver, SlaveID id) {}

    public void executorLost(SchedulerDriver driver, ExecutorID executor, SlaveID agent, int status) {}

    public void error(SchedulerDriver driver, String message) {
        System.out.println("error " + message);
    }

    /** Adds the squares of its part of the numbers. */
    static class SumExecutor implements Executor {
        final boolean greedy;
        final List<byte[]> allocated = new ArrayList<>();

        SumExecutor(boolean greedy) {
            this.greedy = greedy;
        }

        public void launchTask(ExecutorDriver driver, TaskInfo task) {
            send(driver, task, TaskState.TASK_RUNNING, "");
            while (greedy) {
                allocated.add(new byte[1 << 20]); // the JVM zeroes the array, so its pages are really used
            }
            long sum = 0;
            // The task's data is its index k. It handles the numbers k, k + PARTS, k + 2 * PARTS,
            // ...
            for (long i = Long.parseLong(task.getData().toStringUtf8()); i < NUMBERS; i += PARTS) {
                sum += i * i;
            }
            send(driver, task, TaskState.TASK_FINISHED, "" + sum);
        }

        static void send(ExecutorDriver driver, TaskInfo task, TaskState state, String data) {
            driver.sendStatusUpdate(TaskStatus.newBuilder().setTaskId(task.getTaskId()).setState(state).setData(ByteString.copyFromUtf8(data)).build());
        }

        public void registered(ExecutorDriver driver, ExecutorInfo executor, FrameworkInfo framework, SlaveInfo agent) {}

        public void reregistered(ExecutorDriver driver, SlaveInfo agent) {}

        public void disconnected(ExecutorDriver driver) {}

        public void frameworkMessage(ExecutorDriver driver, byte[] data) {}

        public void killTask(ExecutorDriver driver, TaskID id) {}

        public void shutdown(ExecutorDriver driver) {}

        public void error(ExecutorDriver driver, String message) {
            System.out.println("error " + message);
        }
    }
}
