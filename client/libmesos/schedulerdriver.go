//go:build libmesos

package main

// #include "jnicalls.h"
import "C"

import (
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/libmesos/driver"
)

// The native methods of org.apache.mesos.MesosSchedulerDriver. The JVM looks them up by name,
// so the names must not change. Overloaded methods have their argument types encoded in the name.
//
// Each body runs inside native(), which turns panics into Java exceptions. readAs converts a Java
// protobuf message to Go, and readAll a collection of them. A C.jobject of 0 is Java's null.

// schedulerHandle names the Java field that links a driver object to its schedulerPeer. The field
// holds a handle, a number under which the Go value is registered.
const schedulerHandle = "__driver"

// schedulerPeer is the Go counterpart of a Java MesosSchedulerDriver.
type schedulerPeer struct {
	*driver.SchedulerDriver
	java *javaScheduler // passes callbacks to the Java Scheduler
}

// onScheduler looks up the Go driver of a Java driver object (self), calls f with it, and converts
// the resulting status for Java.
func onScheduler(jni *C.JNIEnv, self C.jobject, f func(env, *driver.SchedulerDriver) driver.Status) C.jobject {
	return native(jni, func(e env) C.jobject {
		d := valueOf[*schedulerPeer](e.getLong(self, schedulerHandle))
		if d == nil {
			return e.status(driver.NotStarted)
		}
		return e.status(f(e, d.SchedulerDriver))
	})
}

// status converts s to the Java enum Protos.Status.
func (e env) status(s driver.Status) C.jobject {
	const class = "org.apache.mesos.Protos$Status"
	return e.callStatic(e.class(class), "valueOf", "(I)"+signature(class), integer(int(s)))
}

//export Java_org_apache_mesos_MesosSchedulerDriver_initialize
func Java_org_apache_mesos_MesosSchedulerDriver_initialize(jni *C.JNIEnv, self C.jobject) {
	native(jni, func(e env) (_ void) {
		java := &javaScheduler{newPeer(e, self, "scheduler", "org.apache.mesos.Scheduler", "mesos-scheduler")}
		cfg := driver.SchedulerConfig{
			Master:      e.goString(e.getObject(self, "master", "Ljava/lang/String;")),
			Framework:   readAs[v1.FrameworkInfo](e, e.getObject(self, "framework", signature(protos+"FrameworkInfo"))),
			Acknowledge: true,
			Log:         log,
			Enter:       java.enter, // attaches the callback thread to the JVM
		}
		// Older jars lack the next two fields. "Z" is the JNI signature of boolean.
		if e.hasField(self, "implicitAcknowledgements", "Z") {
			cfg.Acknowledge = C.GetBooleanField(jni, self, e.field(self, "implicitAcknowledgements", "Z")) != 0
		}
		if e.hasField(self, "suppressedRoles", "Ljava/util/Collection;") {
			cfg.SuppressedRoles = e.goStrings(e.getObject(self, "suppressedRoles", "Ljava/util/Collection;"))
		}
		cfg.Credential = e.credential(self, protos+"Credential")
		e.setLong(self, schedulerHandle, newHandle(&schedulerPeer{driver.NewSchedulerDriver(cfg, java), java}))
		return
	})
}

//export Java_org_apache_mesos_MesosSchedulerDriver_finalize
func Java_org_apache_mesos_MesosSchedulerDriver_finalize(jni *C.JNIEnv, self C.jobject) {
	native(jni, func(e env) (_ void) {
		if d, ok := dropHandle(e.getLong(self, schedulerHandle)).(*schedulerPeer); ok {
			d.Abort()
			d.java.forget(e) // releases the weak reference to the Java driver
		}
		return
	})
}

//export Java_org_apache_mesos_MesosSchedulerDriver_start
func Java_org_apache_mesos_MesosSchedulerDriver_start(jni *C.JNIEnv, self C.jobject) C.jobject {
	return onScheduler(jni, self, func(_ env, d *driver.SchedulerDriver) driver.Status { return d.Start() })
}

//export Java_org_apache_mesos_MesosSchedulerDriver_stop
func Java_org_apache_mesos_MesosSchedulerDriver_stop(jni *C.JNIEnv, self C.jobject, failover C.jboolean) C.jobject {
	return onScheduler(jni, self, func(_ env, d *driver.SchedulerDriver) driver.Status { return d.Stop(failover != 0) })
}

//export Java_org_apache_mesos_MesosSchedulerDriver_abort
func Java_org_apache_mesos_MesosSchedulerDriver_abort(jni *C.JNIEnv, self C.jobject) C.jobject {
	return onScheduler(jni, self, func(_ env, d *driver.SchedulerDriver) driver.Status { return d.Abort() })
}

//export Java_org_apache_mesos_MesosSchedulerDriver_join
func Java_org_apache_mesos_MesosSchedulerDriver_join(jni *C.JNIEnv, self C.jobject) C.jobject {
	return onScheduler(jni, self, func(_ env, d *driver.SchedulerDriver) driver.Status { return d.Join() })
}

//export Java_org_apache_mesos_MesosSchedulerDriver_requestResources
func Java_org_apache_mesos_MesosSchedulerDriver_requestResources(jni *C.JNIEnv, self, requests C.jobject) C.jobject {
	return onScheduler(jni, self, func(e env, d *driver.SchedulerDriver) driver.Status {
		return d.Request(readAll[v1.Request](e, requests))
	})
}

//export Java_org_apache_mesos_MesosSchedulerDriver_launchTasks__Lorg_apache_mesos_Protos_00024OfferID_2Ljava_util_Collection_2Lorg_apache_mesos_Protos_00024Filters_2
func Java_org_apache_mesos_MesosSchedulerDriver_launchTasks__Lorg_apache_mesos_Protos_00024OfferID_2Ljava_util_Collection_2Lorg_apache_mesos_Protos_00024Filters_2(
	jni *C.JNIEnv, self, offer, tasks, filters C.jobject,
) C.jobject {
	return onScheduler(jni, self, func(e env, d *driver.SchedulerDriver) driver.Status {
		return d.Launch([]*v1.OfferID{readAs[v1.OfferID](e, offer)}, readAll[v1.TaskInfo](e, tasks), readAs[v1.Filters](e, filters))
	})
}

//export Java_org_apache_mesos_MesosSchedulerDriver_launchTasks__Ljava_util_Collection_2Ljava_util_Collection_2Lorg_apache_mesos_Protos_00024Filters_2
func Java_org_apache_mesos_MesosSchedulerDriver_launchTasks__Ljava_util_Collection_2Ljava_util_Collection_2Lorg_apache_mesos_Protos_00024Filters_2(
	jni *C.JNIEnv, self, offers, tasks, filters C.jobject,
) C.jobject {
	return onScheduler(jni, self, func(e env, d *driver.SchedulerDriver) driver.Status {
		return d.Launch(readAll[v1.OfferID](e, offers), readAll[v1.TaskInfo](e, tasks), readAs[v1.Filters](e, filters))
	})
}

//export Java_org_apache_mesos_MesosSchedulerDriver_acceptOffers
func Java_org_apache_mesos_MesosSchedulerDriver_acceptOffers(jni *C.JNIEnv, self, offers, operations, filters C.jobject) C.jobject {
	return onScheduler(jni, self, func(e env, d *driver.SchedulerDriver) driver.Status {
		return d.Accept(readAll[v1.OfferID](e, offers), readAll[v1.Offer_Operation](e, operations), readAs[v1.Filters](e, filters))
	})
}

//export Java_org_apache_mesos_MesosSchedulerDriver_declineOffer
func Java_org_apache_mesos_MesosSchedulerDriver_declineOffer(jni *C.JNIEnv, self, offer, filters C.jobject) C.jobject {
	return onScheduler(jni, self, func(e env, d *driver.SchedulerDriver) driver.Status {
		return d.Decline([]*v1.OfferID{readAs[v1.OfferID](e, offer)}, readAs[v1.Filters](e, filters))
	})
}

//export Java_org_apache_mesos_MesosSchedulerDriver_killTask
func Java_org_apache_mesos_MesosSchedulerDriver_killTask(jni *C.JNIEnv, self, task C.jobject) C.jobject {
	return onScheduler(jni, self, func(e env, d *driver.SchedulerDriver) driver.Status {
		return d.Kill(readAs[v1.TaskID](e, task))
	})
}

//export Java_org_apache_mesos_MesosSchedulerDriver_reviveOffers__
func Java_org_apache_mesos_MesosSchedulerDriver_reviveOffers__(jni *C.JNIEnv, self C.jobject) C.jobject {
	return onScheduler(jni, self, func(_ env, d *driver.SchedulerDriver) driver.Status { return d.Revive(nil) })
}

//export Java_org_apache_mesos_MesosSchedulerDriver_reviveOffers__Ljava_util_Collection_2
func Java_org_apache_mesos_MesosSchedulerDriver_reviveOffers__Ljava_util_Collection_2(jni *C.JNIEnv, self, roles C.jobject) C.jobject {
	return onScheduler(jni, self, func(e env, d *driver.SchedulerDriver) driver.Status {
		if names := e.goStrings(roles); len(names) > 0 {
			return d.Revive(names)
		}
		return d.Status() // as in Mesos, an empty collection means no roles, not all of them
	})
}

//export Java_org_apache_mesos_MesosSchedulerDriver_suppressOffers__
func Java_org_apache_mesos_MesosSchedulerDriver_suppressOffers__(jni *C.JNIEnv, self C.jobject) C.jobject {
	return onScheduler(jni, self, func(_ env, d *driver.SchedulerDriver) driver.Status { return d.Suppress(nil) })
}

//export Java_org_apache_mesos_MesosSchedulerDriver_suppressOffers__Ljava_util_Collection_2
func Java_org_apache_mesos_MesosSchedulerDriver_suppressOffers__Ljava_util_Collection_2(jni *C.JNIEnv, self, roles C.jobject) C.jobject {
	return onScheduler(jni, self, func(e env, d *driver.SchedulerDriver) driver.Status {
		if names := e.goStrings(roles); len(names) > 0 {
			return d.Suppress(names)
		}
		return d.Status() // as in Mesos, an empty collection means no roles, not all of them
	})
}

//export Java_org_apache_mesos_MesosSchedulerDriver_acknowledgeStatusUpdate
func Java_org_apache_mesos_MesosSchedulerDriver_acknowledgeStatusUpdate(jni *C.JNIEnv, self, status C.jobject) C.jobject {
	return onScheduler(jni, self, func(e env, d *driver.SchedulerDriver) driver.Status {
		return d.Acknowledge(readAs[v1.TaskStatus](e, status))
	})
}

//export Java_org_apache_mesos_MesosSchedulerDriver_sendFrameworkMessage
func Java_org_apache_mesos_MesosSchedulerDriver_sendFrameworkMessage(jni *C.JNIEnv, self, executor, agent, data C.jobject) C.jobject {
	return onScheduler(jni, self, func(e env, d *driver.SchedulerDriver) driver.Status {
		return d.Message(readAs[v1.ExecutorID](e, executor), readAs[v1.AgentID](e, agent), e.bytes(data))
	})
}

//export Java_org_apache_mesos_MesosSchedulerDriver_reconcileTasks
func Java_org_apache_mesos_MesosSchedulerDriver_reconcileTasks(jni *C.JNIEnv, self, statuses C.jobject) C.jobject {
	return onScheduler(jni, self, func(e env, d *driver.SchedulerDriver) driver.Status {
		return d.Reconcile(readAll[v1.TaskStatus](e, statuses))
	})
}

//export Java_org_apache_mesos_MesosSchedulerDriver_updateFramework
func Java_org_apache_mesos_MesosSchedulerDriver_updateFramework(jni *C.JNIEnv, self, framework, suppressed C.jobject) C.jobject {
	return onScheduler(jni, self, func(e env, d *driver.SchedulerDriver) driver.Status {
		return d.Update(readAs[v1.FrameworkInfo](e, framework), e.goStrings(suppressed), nil)
	})
}

//export Java_org_apache_mesos_MesosSchedulerDriver_updateFrameworkWithConstraints
func Java_org_apache_mesos_MesosSchedulerDriver_updateFrameworkWithConstraints(
	jni *C.JNIEnv, self, framework, suppressed, constraints C.jobject,
) C.jobject {
	return onScheduler(jni, self, func(e env, d *driver.SchedulerDriver) driver.Status {
		return d.Update(readAs[v1.FrameworkInfo](e, framework), e.goStrings(suppressed), readAs[wire.OfferConstraints](e, constraints))
	})
}
