import com.google.protobuf.ByteString;
import com.mesosphere.mesos.rx.java.SinkOperation;
import com.mesosphere.mesos.rx.java.SinkOperations;
import com.mesosphere.mesos.rx.java.protobuf.ProtobufMesosClientBuilder;
import com.mesosphere.mesos.rx.java.protobuf.SchedulerCalls;
import com.mesosphere.mesos.rx.java.util.UserAgentEntries;
import java.net.URI;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.UUID;
import org.apache.mesos.v1.Protos.*;
import org.apache.mesos.v1.scheduler.Protos.Call;
import org.apache.mesos.v1.scheduler.Protos.Event;
import rx.Observable;

/** The mesos-rxjava scheduler of TestRxJava. It chooses its own framework ID and runs two tasks. */
public class Scheduler {
    static final int WANT = 2;
    static final FrameworkID ID = FrameworkID.newBuilder().setValue("rxjava-" + UUID.randomUUID()).build();
    static int launched, finished;

    public static void main(String[] args) throws Throwable {
        ProtobufMesosClientBuilder.schedulerUsingProtos()
            .mesosUri(URI.create(args[0]))
            .applicationUserAgentEntry(UserAgentEntries.literal("mezzo-test", "1"))
            .subscribe(SchedulerCalls.subscribe(ID, FrameworkInfo.newBuilder()
                .setId(ID).setUser("root").setName("rxjava").setFailoverTimeout(0).build()))
            .processStream(events -> events.concatMap(Scheduler::answer))
            .build().openStream().await();
    }

    /** Returns the calls to send in response to an event, if any. */
    static Observable<Optional<SinkOperation<Call>>> answer(Event event) {
        switch (event.getType()) {
            case SUBSCRIBED:
                System.out.println("subscribed " + event.getSubscribed().getFrameworkId().equals(ID));
                break;
            case ERROR:
                System.out.println("error " + event.getError().getMessage());
                System.exit(1);
                break;
            case OFFERS:
                List<Optional<SinkOperation<Call>>> calls = new ArrayList<>();
                for (Offer offer : event.getOffers().getOffersList()) {
                    calls.add(send(launched < WANT ? launch(offer) : SchedulerCalls.decline(ID, List.of(offer.getId()))));
                }
                return Observable.from(calls);
            case UPDATE:
                return Observable.just(update(event.getUpdate().getStatus()));
            default:
        }
        return Observable.just(Optional.empty());
    }

    static Optional<SinkOperation<Call>> send(Call call) {
        return Optional.of(SinkOperations.create(call));
    }

    static Call launch(Offer offer) {
        Offer.Operation.Launch.Builder launch = Offer.Operation.Launch.newBuilder();
        for (; launched < WANT; launched++) {
            launch.addTaskInfos(TaskInfo.newBuilder()
                .setName("rxjava").setTaskId(TaskID.newBuilder().setValue("rxjava-" + launched)).setAgentId(offer.getAgentId())
                .setCommand(CommandInfo.newBuilder().setShell(true).setValue("echo hello"))
                .addResources(resource("cpus", 0.1)).addResources(resource("mem", 32)));
        }
        return Call.newBuilder().setFrameworkId(ID).setType(Call.Type.ACCEPT).setAccept(Call.Accept.newBuilder()
            .addOfferIds(offer.getId())
            .addOperations(Offer.Operation.newBuilder().setType(Offer.Operation.Type.LAUNCH).setLaunch(launch))).build();
    }

    static Resource resource(String name, double amount) {
        return Resource.newBuilder().setName(name).setType(Value.Type.SCALAR).setRole("*")
            .setScalar(Value.Scalar.newBuilder().setValue(amount)).build();
    }

    /** Acknowledges an update; the last one ends the program once the master has the acknowledgement. */
    static Optional<SinkOperation<Call>> update(TaskStatus status) {
        System.out.println(status.getTaskId().getValue() + " " + status.getState());
        boolean last = status.getState() == TaskState.TASK_FINISHED && ++finished == WANT;
        ByteString uuid = status.getUuid();
        if (uuid.isEmpty()) {
            return Optional.empty();
        }
        Call ack = SchedulerCalls.ackUpdate(ID, uuid, status.getAgentId(), status.getTaskId());
        return Optional.of(SinkOperations.create(ack, () -> {
            if (last) {
                System.out.println("finished " + finished);
                System.exit(0);
            }
        }));
    }
}
