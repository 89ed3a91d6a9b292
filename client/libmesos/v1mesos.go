//go:build libmesos

package main

// #include "jnicalls.h"
import "C"

import (
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/libmesos/driver"
)

// The native methods of org.apache.mesos.v1.scheduler.V1Mesos and V0Mesos. Both have the
// same interface for frameworks, and driver.Mesos implements both.
//
// The function native (jni.go) wraps each method's body and turns panics into Java exceptions. self is
// the Java object on which the method was called.

const (
	mesosHandle    = "__mesos"
	v1Package      = "org.apache.mesos.v1."
	javaMesos      = v1Package + "scheduler.Mesos"
	javaV1Event    = v1Package + "scheduler.Protos$Event"
	javaCredential = v1Package + "Protos$Credential"
)

// mesosPeer is the Go counterpart of a V1Mesos or V0Mesos. Java can't hold a Go pointer, so the Java
// object refers to it by a number, the handle, which is stored in the field __mesos.
type mesosPeer struct {
	*driver.Mesos
	java *javaV1Scheduler
}

// openMesos implements initialize: it starts a connection and stores its handle in self.
func openMesos(jni *C.JNIEnv, self C.jobject) {
	native(jni, func(e env) (_ void) {
		// The strings are the field that holds the framework's Scheduler, its Java type, and a name for
		// the callback thread.
		java := &javaV1Scheduler{newPeer(e, self, "scheduler", v1Package+"scheduler.Scheduler", "mesos-scheduler")}
		// Connect may call the framework before the handle is stored below, and sendMesos would then
		// drop the framework's SUBSCRIBE. So the callback goroutine waits until the handle is stored.
		stored := make(chan struct{})
		defer close(stored)
		enter := func() (leave func()) {
			<-stored
			return java.enter() // attaches the goroutine's thread to the JVM
		}
		cfg := driver.MesosConfig{
			Master: e.goString(e.getObject(self, "master", javaString)), Credential: e.credential(self, javaCredential),
			Log: log, Enter: enter,
		}
		e.setLong(self, mesosHandle, newHandle(&mesosPeer{driver.Connect(cfg, java), java}))
		return
	})
}

// closeMesos implements finalize: it aborts the connection and drops its handle.
func closeMesos(jni *C.JNIEnv, self C.jobject) {
	native(jni, func(e env) (_ void) {
		if m, ok := dropHandle(e.getLong(self, mesosHandle)).(*mesosPeer); ok {
			m.Abort()
			m.java.forget(e) // deletes the weak reference to self
		}
		return
	})
}

// sendMesos implements send. It drops the call if self has no valid handle.
func sendMesos(jni *C.JNIEnv, self, call C.jobject) {
	native(jni, func(e env) (_ void) {
		if m := valueOf[*mesosPeer](e.getLong(self, mesosHandle)); m != nil {
			m.Send(readAs[wire.Call](e, call))
		}
		return
	})
}

//export Java_org_apache_mesos_v1_scheduler_V1Mesos_initialize
func Java_org_apache_mesos_v1_scheduler_V1Mesos_initialize(jni *C.JNIEnv, self C.jobject) {
	openMesos(jni, self)
}

//export Java_org_apache_mesos_v1_scheduler_V0Mesos_initialize
func Java_org_apache_mesos_v1_scheduler_V0Mesos_initialize(jni *C.JNIEnv, self C.jobject) {
	openMesos(jni, self)
}

//export Java_org_apache_mesos_v1_scheduler_V1Mesos_finalize
func Java_org_apache_mesos_v1_scheduler_V1Mesos_finalize(jni *C.JNIEnv, self C.jobject) {
	closeMesos(jni, self)
}

//export Java_org_apache_mesos_v1_scheduler_V0Mesos_finalize
func Java_org_apache_mesos_v1_scheduler_V0Mesos_finalize(jni *C.JNIEnv, self C.jobject) {
	closeMesos(jni, self)
}

//export Java_org_apache_mesos_v1_scheduler_V1Mesos_send
func Java_org_apache_mesos_v1_scheduler_V1Mesos_send(jni *C.JNIEnv, self, call C.jobject) {
	sendMesos(jni, self, call)
}

//export Java_org_apache_mesos_v1_scheduler_V0Mesos_send
func Java_org_apache_mesos_v1_scheduler_V0Mesos_send(jni *C.JNIEnv, self, call C.jobject) {
	sendMesos(jni, self, call)
}

//export Java_org_apache_mesos_v1_scheduler_V1Mesos_reconnect
func Java_org_apache_mesos_v1_scheduler_V1Mesos_reconnect(jni *C.JNIEnv, self C.jobject) {
	native(jni, func(e env) (_ void) {
		if m := valueOf[*mesosPeer](e.getLong(self, mesosHandle)); m != nil {
			m.Reconnect()
		}
		return
	})
}

// javaV1Scheduler is a driver.V1Scheduler that calls a framework's
// org.apache.mesos.v1.scheduler.Scheduler.
type javaV1Scheduler struct{ *peer }

func (s *javaV1Scheduler) Connected() error { return s.call("connected", javaMesos, "", nil) }

func (s *javaV1Scheduler) Disconnected() error { return s.call("disconnected", javaMesos, "", nil) }

func (s *javaV1Scheduler) Received(ev *wire.Event) error {
	return s.call("received", javaMesos, signature(javaV1Event), func(e env) []C.jvalue {
		return []C.jvalue{object(e.newMessage(javaV1Event, ev))}
	})
}
