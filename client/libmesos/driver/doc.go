// Package driver implements the native side of Mesos's legacy Java drivers, MesosSchedulerDriver
// and MesosExecutorDriver. It is pure Go; the JNI bindings are in the parent package.
//
// A framework implements Scheduler or Executor; a driver calls these methods, one at a time and
// in order, on one dedicated goroutine. The methods of the drivers return at once with the
// driver's Status, whether or not there is a master or an agent. Frameworks that predate the
// v1 HTTP API rely on this behavior:
//
//	Java method ──► driver method ──► queue of calls ──► mezzo/client/scheduler ──► master
//	Java callback ◄── queue of callbacks ◄── Handler ◄── mezzo/client/scheduler ◄── events
//
// Invariants:
//  1. After Abort, and after a callback that failed, no callback is made.
//  2. A task that was launched while there was no master is reported TASK_LOST, or
//     TASK_DROPPED to frameworks with PARTITION_AWARE. If it is unknown whether
//     the master received the launch, the driver reconciles the task after the next
//     heartbeat or subscription.
//  3. An update is acknowledged after StatusUpdate returned, unless the framework
//     acknowledges updates explicitly.
//  4. Stop without failover also tears the framework down at the master. If there is no
//     subscription at that moment, the driver waits a limited time for the next one.
//     It skips the wait if it is certain that no master knows the framework.
//
// This package is a shell: it does I/O through the client libraries, and uses the
// clock.
package driver
