import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import org.apache.mesos.*;
import org.apache.mesos.Protos.*;

/**
 * A framework that runs a command a number of times, and records each finished task in a
 * replicated log in DIRECTORY. A new scheduler on the same log resumes where the previous one
 * stopped. It uses Mesos's Java API, and so exercises mezzo's libmesos.so.
 *
 * Usage: Counting MASTER DIRECTORY TASKS COMMAND [ROLE]
 */
public class Counting implements Scheduler {
    final Log log;
    final Log.Writer writer;
    final int tasks;
    final String command;
    /** How many tasks were launched. A task's ID is its name, a dot and this number. */
    int launched;
    /** Names of tasks. finished mirrors the log; started also includes the tasks that are still running. */
    final Set<String> finished = new HashSet<>(), started = new HashSet<>();

    Counting(String directory, int tasks, String command) throws Exception {
        this.tasks = tasks;
        this.command = command;
        log = new Log(1, directory, Collections.<String>emptySet()); // quorum 1, no other replicas
        writer = new Log.Writer(log, 60, TimeUnit.SECONDS, 3); // 3 retries
        finished.addAll(read());
        started.addAll(finished);
    }

    public static void main(String[] args) throws Exception {
        Counting counting = new Counting(args[1], Integer.parseInt(args[2]), args[3]);
        FrameworkInfo framework = FrameworkInfo.newBuilder().setUser("").setName("java")
            .setRole(args.length > 4 ? args[4] : "*").build();
        Status status = new MesosSchedulerDriver(counting, framework, args[0]).run();
        System.out.println("the log has " + new HashSet<>(counting.read()).size() + " finished tasks");
        System.exit(status == Status.DRIVER_STOPPED ? 0 : 1);
    }

    /** Returns the names of the tasks that are recorded in the log. */
    List<String> read() throws Exception {
        Log.Reader reader = new Log.Reader(log);
        List<String> all = new ArrayList<>();
        for (Log.Entry entry : reader.read(reader.beginning(), reader.ending(), 60, TimeUnit.SECONDS)) {
            all.add(new String(entry.data));
        }
        return all;
    }

    public void resourceOffers(SchedulerDriver driver, List<Offer> offers) {
        for (Offer offer : offers) {
            double cpus = 0, mem = 0;
            for (Resource r : offer.getResourcesList()) {
                cpus += r.getName().equals("cpus") ? r.getScalar().getValue() : 0;
                mem += r.getName().equals("mem") ? r.getScalar().getValue() : 0;
            }
            List<TaskInfo> launch = new ArrayList<>();
            // Launch tasks that have not started yet, one per offered CPU and 32 MiB.
            for (int i = 0; i < tasks && launch.size() + 1 <= Math.min(cpus, mem / 32); i++) {
                if (started.add("count-" + i)) {
                    launch.add(TaskInfo.newBuilder().setName("count").setTaskId(TaskID.newBuilder().setValue("count-" + i + "." + launched++))
                        .setSlaveId(offer.getSlaveId()).setCommand(CommandInfo.newBuilder().setValue(command))
                        .addResources(resource("cpus", 1)).addResources(resource("mem", 32)).build());
                }
            }
            driver.launchTasks(Collections.singletonList(offer.getId()), launch, Filters.newBuilder().setRefuseSeconds(1).build());
        }
        if (started.size() == tasks) {
            driver.suppressOffers();
        }
    }

    static Resource resource(String name, double amount) {
        return Resource.newBuilder().setName(name).setType(Value.Type.SCALAR).setScalar(Value.Scalar.newBuilder().setValue(amount)).build();
    }

    public void statusUpdate(SchedulerDriver driver, TaskStatus status) {
        String id = status.getTaskId().getValue().split("\\.")[0];
        if (status.getState() == TaskState.TASK_FINISHED && finished.add(id)) {
            try {
                writer.append(id.getBytes(), 60, TimeUnit.SECONDS);
            } catch (Exception e) {
                System.out.println("log: " + e);
                driver.abort();
            }
        } else if (status.getState() == TaskState.TASK_LOST || status.getState() == TaskState.TASK_KILLED) {
            started.remove(id); // Its agent is lost, or it was preempted: launch it again.
            driver.reviveOffers();
        } else if (status.getState().getNumber() > TaskState.TASK_FINISHED.getNumber() && status.getState() != TaskState.TASK_STAGING) {
            // The states numbered after TASK_FINISHED, except TASK_STAGING, count as failures.
            System.out.println(id + " " + status.getState() + " " + status.getMessage());
            driver.abort();
        }
        if (finished.size() == tasks) {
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
}
