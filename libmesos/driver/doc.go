// Package driver does what the native half of Mesos's old drivers does:
// MesosSchedulerDriver and MesosExecutorDriver of org.apache.mesos, without Java.
//
// A framework implements Scheduler or Executor; a driver calls these methods, one at a time and
// in order, on one dedicated goroutine. The methods of the drivers return at once with the
// driver's Status, whether or not there is a master or an agent. That is what frameworks from
// before the v1 HTTP API are written for:
//
//	Java method ──► driver method ──► queue of calls ──► mezzo/scheduler ──► master
//	Java callback ◄── queue of callbacks ◄── Handler ◄── mezzo/scheduler ◄── events
//
// Invariants:
//  1. After Abort, and after a callback that failed, no callback is made.
//  2. A task that was launched while there was no master is reported TASK_LOST, or
//     TASK_DROPPED to frameworks with PARTITION_AWARE. If it is unknown whether
//     the master received the launch, the driver asks once it is subscribed again.
//  3. An update is acknowledged after StatusUpdate returned, unless the framework
//     acknowledges for itself.
//  4. Stop without failover ends the framework at the master, too. If there is no
//     subscription at that moment, the driver waits for the next one, but only if a
//     master may know the framework.
//
// This package is a shell: it does I/O through the client libraries, and uses the
// clock.
package driver
